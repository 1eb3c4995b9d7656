"""ServiceAccount: an identity for pods."""

from __future__ import annotations

from cluster.machinery import meta
from cluster.machinery.builtin.kind import BuiltIn
from cluster.machinery.printing.columns import AGE, NAME, Cells, Printer
from cluster.machinery.printing.duration import age
from cluster.machinery.strategy import ReturnedWhenDeleted


def row(obj: meta.Object, now_s: float) -> Cells:
    return [obj["metadata"]["name"], age(obj, now_s)]


class AccountStrategy(ReturnedWhenDeleted):
    """The write strategy of ServiceAccounts, which reduces Secret references to their names."""

    def prepare_create(self, obj: meta.Object) -> None:
        _keep_secret_names(obj)

    def prepare_update(self, new: meta.Object, old: meta.Object) -> None:
        _keep_secret_names(new)


def _keep_secret_names(account: meta.Object) -> None:
    if secrets := account.get("secrets"):
        account["secrets"] = [{"name": each["name"]} if "name" in each else {} for each in secrets]


KINDS = {
    "v1/serviceaccounts": BuiltIn(
        strategy=AccountStrategy(),
        printer=Printer((NAME, AGE), row),
    ),
}
