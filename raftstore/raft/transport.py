"""The network links between members.

Each member dials the others, and sends only on the connections that it has dialled. A link is
therefore one-way, with one sender and numbered messages, and two members can dial each other at the
same time without conflict. Messages are encoded with msgpack. The sender is identified by the first
message and, with TLS, by its certificate. The receiver replies only to give the reason for refusing
a link.

A member dials the members of its configuration. It accepts any member of the same store that was
not removed, because a member that was down may not know the current leader yet (thesis 4.1).
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any

from actors.backoff import Backoff
from actors.seams import Seams
from actors.seams.network import Listener
from actors.tasks import Tasks
from raftstore.errors import InvalidRequest
from raftstore.framing import FrameProtocol
from raftstore.identity import Organizations, is_allowed
from raftstore.raft.folder import Identity
from raftstore.raft.membership import FolderLost, MemberRemoved, Peer
from raftstore.raft.messages import (
    Message,
)

MAX_BUFFERED_BYTES = 32 << 20
BACK_OFF_S = (0.05, 1.0)
DIAL_TIMEOUT_S = 2.0
SHORT_LIFE_S = 1.0
"""A link that closes sooner than this is treated as refused."""
CLOSING_S = 1.0
PROTOCOL_VERSION = 2
_REFUSALS: dict[str, type[Exception]] = {"removed": MemberRemoved, "lost": FolderLost}
_logger = logging.getLogger(__name__)


def split_address(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


class Events:
    """Callbacks of a transport. All run on the event loop."""

    def __init__(
        self,
        message: Callable[[str, Message], None],
        connected: Callable[[str], None],
        disconnected: Callable[[str], None],
        silenced: Callable[[str], None],
        flushed: Callable[[], None],
        introduced: Callable[[], None],
        adopted: Callable[[int, int], None],
        refused: Callable[[Exception], None],
    ) -> None:
        self.message, self.flushed = message, flushed
        self.connected, self.disconnected = connected, disconnected
        self.silenced = silenced
        """Called when a peer's connection to this member is lost, so the peer may have died."""
        self.introduced = introduced
        """Called when a peer has introduced itself: see `PeerTransport.known`."""
        self.adopted = adopted
        """Called when a member of the store assigns this member's ID. It must set `identity`."""
        self.refused = refused
        """Called with MemberRemoved or FolderLost when the peers reject this member."""


class Incoming(FrameProtocol):
    """The receiving end of a link."""

    def __init__(self, owner: PeerTransport) -> None:
        super().__init__()
        self._owner = owner
        self.peer = ""
        self._last_sequence = 0

    def opened(self) -> None:
        self._owner.incoming[self] = None
        if self.transport is not None and not is_allowed(self.transport, self._owner.allowed):
            _logger.warning(
                "refused a link: its certificate does not belong to a member of the store"
            )
            self.abort()

    def received(self, message: Any) -> None:
        if self.transport is None or self.transport.is_closing():
            return
        if not self.peer:
            self._greeted(message)
            return
        try:
            sequence, body = message
        except (TypeError, ValueError) as error:
            raise InvalidRequest("malformed message on a link") from error
        if sequence != self._last_sequence + 1:
            raise InvalidRequest("message lost on a link")
        self._last_sequence = sequence
        self._owner.events.message(self.peer, body)

    def _greeted(self, message: Any) -> None:
        try:
            self._owner.greeted(self, message)
        except (TypeError, ValueError, AttributeError, LookupError) as error:
            raise InvalidRequest("malformed greeting") from error

    def refuse(self, reason: str) -> None:
        """Send the reason for the refusal, and close the link."""
        self.send(("refused", reason))
        self.close()

    def flushed(self) -> None:
        self._owner.events.flushed()

    def closed(self, error: Exception | None) -> None:
        self._owner.left(self)


class Outgoing(FrameProtocol):
    """The sending end of a link."""

    def __init__(self, refused: Callable[[str], None]) -> None:
        super().__init__()
        self._sequence = 0
        self._refused = refused
        self.lost: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def post(self, message: Message) -> bool:
        """Send a message and return True, or drop it and return False if the link is congested.

        Raft resends dropped messages.
        """
        if self.transport is None or not self.has_room():
            return False
        self._sequence += 1
        self.send((self._sequence, message))
        self.flush()  # Send now, so that the followers work while the sender syncs its own disk.
        return True

    def has_room(self) -> bool:
        transport = self.transport
        return transport is not None and transport.get_write_buffer_size() < MAX_BUFFERED_BYTES

    def received(self, message: Any) -> None:
        if not isinstance(message, list) or message[:1] != ["refused"]:
            raise InvalidRequest("unexpected reply on a link")
        self._refused(str(message[1]))

    def closed(self, error: Exception | None) -> None:
        if not self.lost.done():
            self.lost.set_result(None)


class PeerTransport:
    """Manages all peer links of one member. `me` is the description announced to the peers."""

    def __init__(
        self,
        me: Peer,
        events: Events,
        tls: tuple[ssl.SSLContext, ssl.SSLContext] | None,
        allowed: Organizations,
        current_peers: Mapping[str, str] | None = None,
    ) -> None:
        self.current_peers = current_peers
        """See `MemberSettings.current_peers`."""
        self.me, self.events, self.allowed = me, events, allowed
        self.identity: Identity | None = None
        self.known: dict[str, Peer] = {}
        """The connected peers, as they introduced themselves."""
        self.incoming: dict[Incoming, None] = {}
        self._members: Mapping[str, Peer] = {}
        self._removed: frozenset[str] = frozenset()
        self._targets: dict[str, tuple[str, ...]] = {}
        self._links: dict[str, Outgoing] = {}
        self._tasks = Tasks()
        self._dialling: dict[str, asyncio.Task[None]] = {}
        self._listener: Listener | None = None
        self._server_tls = tls[0] if tls else None
        self._client_tls = tls[1] if tls else None

    async def listen(self, seams: Seams, address: str) -> None:
        """Listen for peers. Raises OSError if the address is in use."""
        self._seams, self._tasks = seams, Tasks(seams.clock)
        host, port = split_address(address)
        self._listener = await seams.network.listen(
            host, port, lambda: Incoming(self), tls=self._server_tls
        )

    async def stop(self) -> None:
        await self._tasks.stop()
        if self._listener is not None:
            await self._listener.close()
        for link in (*self._links.values(), *self.incoming):
            link.abort()

    def send(self, peer: str, message: Message) -> bool:
        link = self._links.get(peer)
        return link is not None and link.post(message)

    def has_room(self, peer: str) -> bool:
        link = self._links.get(peer)
        return link is not None and link.has_room()

    # ---- who is linked

    def follow(self, members: Mapping[str, Peer], removed: Collection[str]) -> None:
        """Set the members to dial, and the removed members whose connections are refused."""
        self._members, self._removed = members, frozenset(removed)
        for link in [link for link in self.incoming if link.peer in self._removed]:
            link.refuse("removed")
        self._retarget()

    def _retarget(self) -> None:
        """Update the set of peers to connect to.

        It consists of the other members, and of peers that have connected to this member but are
        not in its membership configuration yet.
        """
        strangers = {
            peer: told.peer_addresses
            for peer, told in self.known.items()
            if peer not in self._members and peer not in self._removed
        }
        self._targets = strangers | {
            peer: self._addresses(peer, known)
            for peer, known in self._members.items()
            if self.identity is None or peer != self.identity.key
        }
        for peer in [peer for peer in self._dialling if peer not in self._targets]:
            self._dialling.pop(peer).cancel()
        for peer in self._targets:
            if peer not in self._dialling:
                self._dialling[peer] = self._tasks.keep(
                    "link", partial(self._keep_linked, peer), peer
                )

    def _addresses(self, peer: str, recorded: Peer) -> tuple[str, ...]:
        """Return the addresses to try. A wrong one is harmless: a greeting names its receiver."""
        if not self.current_peers:
            return recorded.peer_addresses
        if peer in self.known:
            return self.known[peer].peer_addresses
        current = self.current_peers.get(recorded.name)
        return (current, *recorded.peer_addresses) if current else recorded.peer_addresses

    def greeted(self, link: Incoming, greeting: Any) -> None:
        """Handle a link's first message. Raises InvalidRequest if it is for another store or
        member.
        """
        version, cluster, sender, receiver, told = greeting
        if self.identity is None and version == PROTOCOL_VERSION:
            self.events.adopted(cluster, int(receiver, 16))
        own = self.identity
        if own is None or (version, cluster, receiver) != (PROTOCOL_VERSION, own.cluster, own.key):
            _logger.warning("refused a link from %s: it is for another store or member", sender)
            raise InvalidRequest("the link is intended for another store or member")
        peer = Peer.unpack(told)
        known = self._members.get(sender)
        if sender in self._removed:
            link.refuse("removed")
        elif known is not None and known.incarnation not in (0, peer.incarnation):
            link.refuse("lost")
        else:
            link.peer = sender
            self.known[sender] = peer
            self._retarget()
            self.events.introduced()

    def left(self, link: Incoming) -> None:
        self.incoming.pop(link, None)
        if not link.peer:
            return
        if link.peer not in {other.peer for other in self.incoming}:
            self.known.pop(link.peer, None)
            self._retarget()
        self.events.silenced(link.peer)

    # ---- dialling

    async def _keep_linked(self, peer: str) -> None:
        backoff, attempt = Backoff(*BACK_OFF_S), 0
        while peer in self._targets:
            addresses = self._targets[peer]
            began_s = self._seams.clock.now()
            try:
                link = await self._dial(peer, addresses[attempt % len(addresses)])
            except (OSError, TimeoutError) as error:
                _logger.debug("cannot reach %s: %s", peer, error)
            else:
                await self._serve(peer, link)
                if self._seams.clock.now() - began_s > SHORT_LIFE_S:
                    backoff.reset()
            attempt += 1
            await self._seams.clock.sleep(backoff.next_s() * self._seams.randomness.uniform(0.5, 1))

    async def _dial(self, peer: str, address: str) -> Outgoing:
        assert self.identity is not None
        host, port = split_address(address)
        async with asyncio.timeout(DIAL_TIMEOUT_S):
            _, link = await self._seams.network.connect(
                host,
                port,
                lambda: Outgoing(self._was_refused),
                tls=self._client_tls,
                server_name=host,
            )
        assert isinstance(link, Outgoing)
        own = self.identity
        link.send((PROTOCOL_VERSION, own.cluster, own.key, peer, self.me.pack()))
        return link

    def _was_refused(self, reason: str) -> None:
        refusal = _REFUSALS.get(reason)
        if refusal is None:
            raise InvalidRequest(f"refused for an unknown reason: {reason}")
        self.events.refused(refusal())

    async def _serve(self, peer: str, link: Outgoing) -> None:
        self._links[peer] = link
        self.events.connected(peer)
        try:
            await link.lost
        finally:
            if self._links.get(peer) is link:
                del self._links[peer]
            if link.transport is not None:  # An orderly close still delivers the last messages.
                link.transport.close()
                self._seams.clock.call_later(CLOSING_S, link.abort)
            self.events.disconnected(peer)
