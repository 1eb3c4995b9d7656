"""The client for PostgreSQL. libpq's variables, such as PGPASSWORD, apply."""

from __future__ import annotations

import os
from typing import Any

import psycopg

_SCHEMA = """
create table if not exists raykube_sets (key text, element bigint, primary key (key, element));
create table if not exists raykube_registers (key text primary key, value bigint);
create table if not exists raykube_lists (key text primary key, elements bigint[]);
"""
_WRITE = """insert into raykube_registers values (%s, %s)
on conflict (key) do update set value = excluded.value"""
_APPEND = """insert into raykube_lists as list values (%s, array[%s::bigint])
on conflict (key) do update set elements = list.elements || excluded.elements"""


class Client:
    rejections = (psycopg.errors.SerializationFailure, psycopg.errors.DeadlockDetected)

    def __init__(self, endpoint: str, isolation: str = "serializable", **parameters: Any) -> None:
        """Connect to a host or a URI. `parameters` are libpq's connection parameters."""
        if "://" not in endpoint:
            endpoint = f"postgresql://{endpoint}"
            parameters.setdefault("user", os.environ.get("PGUSER", "postgres"))
        parameters = {"connect_timeout": 10, "tcp_user_timeout": 10_000} | parameters
        self._connection = psycopg.connect(endpoint, autocommit=True, **parameters)
        self._value("select set_config('default_transaction_isolation', %s, false)", isolation)
        if self._value("select to_regclass('raykube_lists')") is None:
            self._connection.execute(_SCHEMA)

    def _value(self, query: str, *parameters: Any) -> Any:
        row = self._connection.execute(query, parameters).fetchone()
        return row[0] if row else None

    def add(self, key: str, element: int) -> None:
        self._connection.execute("insert into raykube_sets values (%s, %s)", (key, element))

    def members(self, key: str) -> Any:
        return self._value("select array(select element from raykube_sets where key = %s)", key)

    def read(self, key: str) -> Any:
        return self._value("select value from raykube_registers where key = %s", key)

    def write(self, key: str, value: int) -> None:
        self._connection.execute(_WRITE, (key, value))

    def cas(self, key: str, old: int, new: int) -> bool:
        query = "update raykube_registers set value = %s where key = %s and value = %s"
        return bool(self._connection.execute(query, (new, key, old)).rowcount)

    def acquire(self, key: str) -> Any:
        return self._value("select pg_try_advisory_lock(hashtext(%s))", key)

    def release(self, key: str) -> None:
        self._value("select pg_advisory_unlock(hashtext(%s))", key)

    def transact(self, steps: list[Any]) -> list[Any]:
        with self._connection.transaction():
            return [self._step(*step) for step in steps]

    def _step(self, function: str, key: str, element: int | None) -> Any:
        if function == "read":
            return self._value("select elements from raykube_lists where key = %s", key) or []
        self._connection.execute(_APPEND, (key, element))
        return None

    def close(self) -> None:
        self._connection.close()
