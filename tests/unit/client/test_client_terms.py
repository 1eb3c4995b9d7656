"""A leader's client writes only while its term is certainly valid, and names that term."""

from __future__ import annotations

import asyncio

import pytest
from patience import within

from cluster.client.errors import Unreachable
from cluster.client.term import Term, TermOver
from cluster.machinery.fencing import HEADER, Fence

MAP = {"kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}}
FENCE = Fence("kube-system", "job", 3, "one")


class Clock:
    def __init__(self):
        self.now_s = 0.0

    def now(self):
        return self.now_s


def test_a_write_names_its_term_and_a_read_does_not(with_server, http_answer):
    seen = []

    async def handler(method, path, query, headers, body, writer):
        seen.append((method, headers.get(HEADER.lower())))
        http_answer(writer, 200, {"metadata": {}})

    async def test(http, client):
        leader = client.during(Term(Clock(), FENCE, 10.0))
        await leader.get("configmaps", "a", "default")
        await leader.create("configmaps", MAP)
        await leader.update("configmaps", MAP)
        await leader.patch("configmaps", "a", {}, "default")
        await leader.delete("configmaps", "a", "default")
        await leader.delete_collection("configmaps", "default")
        await client.create("configmaps", MAP)

    with_server(handler, test)
    written = [header for method, header in seen if method != "GET"]
    assert written == ["kube-system/job/3/one"] * 5 + [None]
    assert seen[0] == ("GET", None)


def test_writes_stop_when_leadership_is_uncertain_and_reads_continue(with_api):
    """Invariant: A leader sends no write once another replica could have become the leader.

    Implemented in `client.term.Term`, `leader_election.LeaderElector`. See also
    `test_a_new_term_has_another_number_even_if_the_same_candidate_leads_again`.
    """

    async def test(api, http, client):
        clock = Clock()
        term = Term(clock, FENCE, 10.0)
        leader = client.during(term)
        clock.now_s = 9.9
        await leader.create("configmaps", MAP)
        clock.now_s = 10.0  # as after a pause
        before = http.requests
        for write in (
            leader.create("configmaps", MAP),
            leader.update("configmaps", MAP),
            leader.patch("configmaps", "a", {}, "default"),
            leader.delete("configmaps", "a", "default"),
            leader.delete_collection("configmaps", "default"),
        ):
            with pytest.raises(TermOver) as error:
                await write
            assert isinstance(error.value, Unreachable)
        assert http.requests == before
        assert (await leader.get("configmaps", "a", "default"))["metadata"]["name"] == "a"
        await client.delete("configmaps", "a", "default")

    with_api(test)


def test_a_write_that_waited_for_a_connection_while_the_term_ended_is_not_sent(
    with_server, http_answer
):
    arrived, go_on = [], asyncio.Event()

    async def handler(method, path, query, headers, body, writer):
        arrived.append(method)
        await go_on.wait()
        http_answer(writer, 200, {"metadata": {}})

    async def test(http, client):
        clock = Clock()
        leader = client.during(Term(clock, FENCE, 10.0))
        async with within(), asyncio.TaskGroup() as group:
            for _ in range(32):
                group.create_task(client.raw("GET", "/slow"))
            while len(arrived) < 32:
                await asyncio.sleep(0.01)
            late = group.create_task(_refused(leader.create("configmaps", MAP)))
            await asyncio.sleep(0.01)
            clock.now_s = 11.0
            go_on.set()
            await late

    async def _refused(write):
        with pytest.raises(TermOver):
            await write

    with_server(handler, test)
    assert "POST" not in arrived
