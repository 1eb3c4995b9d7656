"""A set in a JetStream stream with three replicas. It speaks NATS's text protocol directly."""

import json
import socket
import uuid

MESSAGE_BYTES = 250_000  # Large messages fill the first block file, of 8 MB, within seconds.


class Stream:
    def __init__(self, endpoint):
        self.server = socket.create_connection((endpoint, 4222), 5).makefile("rwb")
        self.inbox, self.streams = uuid.uuid4().hex, set()
        options = json.dumps({"verbose": False, "headers": True, "no_responders": True})
        self.send(f"CONNECT {options}\r\nSUB {self.inbox}.* 1")

    def send(self, text):
        self.server.write(f"{text}\r\n".encode())
        self.server.flush()

    def request(self, subject, body, size=0):
        """Return the headers and the payload of the response."""
        text, reply = json.dumps(body).ljust(size), f"{self.inbox}.{uuid.uuid4().hex}"
        self.send(f"PUB {subject} {reply} {len(text)}\r\n{text}")
        for line in self.server:
            if line.startswith(b"PING"):
                self.send("PONG")
            elif line.startswith((b"MSG", b"HMSG")):
                message = self.server.read(int(line.split()[-1])).decode()
                if reply.encode() not in line:  # A new leader may respond to a request again.
                    continue
                headers, _, payload = message.rpartition("\r\n\r\n")
                if headers.startswith("NATS/1.0 503") or '"error"' in payload:
                    raise OSError(message)
                return headers, payload
        raise EOFError("the server closed the connection")

    def create(self, key):
        if key not in self.streams:
            config = {"name": key, "num_replicas": 3, "allow_direct": True}
            self.request(f"$JS.API.STREAM.CREATE.{key}", config)
            self.streams.add(key)

    def add(self, key, element):
        self.create(key)
        self.request(key, element, MESSAGE_BYTES)

    def members(self, key):
        """Get each message by its sequence number, from any replica."""
        self.create(key)
        last = json.loads(self.request(f"$JS.API.STREAM.INFO.{key}", {})[1])["state"]["last_seq"]
        messages = (self.request(f"$JS.API.DIRECT.GET.{key}", {"seq": n + 1}) for n in range(last))
        return [int(body) for headers, body in messages if not headers.startswith("NATS/1.0 404")]

    def close(self):
        self.server.close()
