"""The parts of the envtest executables: flags, variables, the journal, faults, the directory."""

import asyncio
import itertools
import os
import subprocess

import pytest

from actors import settings
from cluster.apiserver.injection import rules
from cluster.apiserver.settings import ApiServerSettings
from cluster.lab.envtest import assets, faults, flags, options
from cluster.lab.envtest.journal import JournaledStore

USUAL = ["--etcd-servers=http://127.0.0.1:1", "--allow-privileged=true"]


def translated(*words):
    return flags.translate([*USUAL, *words], whole_cluster=False)


def test_repeated_flags_accumulate_in_every_spelling():
    result = translated(
        "--enable_admission_plugins", "NodeRestriction,AlwaysAdmit", "--anonymous-auth",
        "--enable-admission-plugins=AlwaysPullImages", "--authorization-mode=Node,RBAC", "-v=3",
        "--feature-gates=WatchList=true", "--feature-gates=kube:MutatingAdmissionPolicy=false",
        "--event-ttl=1h30m", "--oidc-issuer-url=https://issuer.test", "--oidc-client-id=c",
    )  # fmt: skip
    read = settings.read(ApiServerSettings, result.settings)
    assert read.enable_admission_plugins == ["AlwaysPullImages", "NodeRestriction"]
    assert read.disable_admission_plugins == []
    gates = {"WatchList": True, "MutatingAdmissionPolicy": False}
    assert read.feature_gates == gates | {"MaxUnavailableStatefulSet": False}
    assert (read.anonymous, read.event_ttl_s) == (True, 5400)
    assert read.oidc == [{"issuer_url": "https://issuer.test", "client_id": "c"}]
    assert (result.verbose, result.warnings) == (True, [])


def test_defaults_are_those_of_kube_apiserver():
    read = settings.read(ApiServerSettings, translated("--audit-policy-file=p").settings)
    assert read.disable_admission_plugins == ["NodeRestriction"]
    assert (read.authorization_modes, read.anonymous) == (["AlwaysAllow"], False)
    assert read.audit is None


def test_every_honoured_flag_names_a_setting():
    fields = ApiServerSettings.__dataclass_fields__
    assert {path.split(".")[0] for path, _ in flags.HONOURED.values()} <= fields.keys()


def test_an_ignored_flag_is_named():
    (warning,) = translated("--watch-cache=false").warnings
    assert "--watch-cache" in warning


@pytest.mark.parametrize(
    ("word", "message"),
    [
        ("--feature-gate=A=true", "did you mean --feature-gates"),
        ("--service-node-port-range=1-9", "use --service-node-port-range=30000-32767"),
        ("--allow-privileged=false", "would change results"),
        ("--emulated-version=1.33", "use --emulated-version=1.36"),
        ("--event-ttl=soon", "--event-ttl: "),
        ("--secure-port=99999", "expected a port"),
        ("serve", "expected a flag"),
    ],
)
def test_a_flag_that_cannot_be_honoured_is_an_error(word, message):
    with pytest.raises(ValueError, match=message):
        translated(word)


def read_options(**variables):
    return options.read({options.PREFIX + name: value for name, value in variables.items()})


def test_variables_select_the_components():
    assert read_options(CONTROLLERS="") == options.Options()
    assert read_options(CONTROLLERS="gc,job") == options.Options(
        (*options.GARBAGE_COLLECTION, "job")
    )
    assert read_options(CONTROLLERS="all,-job") == options.Options(("*", "-job"), 1, True)
    assert read_options(CONTROLLERS="all", NODES="0") == options.Options(("*",), 0, True)
    assert read_options(NODES="3", FAULT_SEED="0") == options.Options((), 3, True, 0)


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"CONTROLERS": "gc"}, "did you mean RAYKUBE_ENVTEST_CONTROLLERS"),
        ({"NODES": "-1"}, "expected a number"),
        ({"FAULT_CLIENTS": "*"}, "no effect without"),
        ({"ETCD": "yes"}, "expected stub or real"),
    ],
)
def test_a_wrong_variable_is_an_error(variables, message):
    with pytest.raises(ValueError, match=message):
        read_options(**variables)


def episodes(seed, clients=""):
    return list(itertools.islice(faults.schedule(seed, clients), 200))


def test_a_seed_fixes_the_faults_and_only_chosen_clients_see_errors():
    assert episodes(1) == episodes(1) != episodes(2)
    for clients in ("", "operator/*"):
        read = [rules.read(each.settings) for each in episodes(1, clients)]
        visible = {
            rule.requests.user_agent
            for rule in read
            if rule.effect == rules.LOST_ANSWER or (rule.effect == rules.ERROR and rule.code != 429)
        }
        assert visible == ({clients} if clients else set())


@pytest.mark.parametrize("rewrite_bytes", [200, 1 << 20])
def test_the_journal_restores_history_and_leases_after_a_torn_write(tmp_path, rewrite_bytes):
    async def state(store, lease):
        old, now = [await store.range(b"k", b"l", revision=number) for number in (45, 0)]
        return old.kvs, now.kvs, now.revision, (await store.lease_time_to_live(lease.id)).keys

    async def run():
        store = JournaledStore(tmp_path, rewrite_bytes)
        lease = await store.lease_grant(60)
        for number in range(50):
            await store.put(b"k%d" % (number % 7), b"%d" % number, lease=lease.id)
        await store.compact(40)
        await store.delete(b"k1")
        with pytest.raises(BlockingIOError):
            JournaledStore(tmp_path)
        for _ in range(2):
            expected = await state(store, lease)
            await store.stop()
            with (tmp_path / "journal").open("ab") as file:
                file.write(b"\xc4\x20cut")
            store = JournaledStore(tmp_path, rewrite_bytes)
            assert await state(store, lease) == expected
            await store.put(b"k9", b"after the restart")
        await store.stop()

    asyncio.run(run())


def test_a_real_binary_is_never_replaced(tmp_path):
    (tmp_path / "kube-apiserver").write_bytes(b"\x7fELF")
    with pytest.raises(FileExistsError, match="kube-apiserver"):
        assets.install(tmp_path)
    assert os.listdir(tmp_path) == ["kube-apiserver"]


def test_the_kubectl_wrapper_never_calls_itself(tmp_path, monkeypatch):
    own, installed = tmp_path / "with space", tmp_path / "bin/kubectl"
    installed.parent.mkdir()
    installed.write_text('#!/bin/sh\necho installed "$1"\n')
    installed.chmod(0o755)
    monkeypatch.setenv("PATH", f"{own}:{installed.parent}")
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))  # The user may have a downloaded kubectl.
    assets.install(own)
    assert subprocess.check_output([assets.install(own)["kubectl"], "a b"]) == b"installed a b\n"
    installed.unlink()
    assert set(assets.install(own)) == {"etcd", "kube-apiserver"}
