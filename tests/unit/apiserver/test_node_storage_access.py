"""A node reads only the storage objects that its own pods need."""

from typing import Any

DEFAULT, ATTACHMENTS = "/api/v1/namespaces/default", "/apis/storage.k8s.io/v1/volumeattachments"


def test_a_node_reads_no_foreign_attachment_and_no_controller_secret(api: Any) -> None:
    def create(path: str, spec: dict[str, Any]) -> None:
        code, response = api.json("POST", path, {"metadata": {"name": "a"}, "spec": spec})
        assert code == 201, response

    def may_read(node: str, path: str) -> bool:
        user = {"Impersonate_User": f"system:node:{node}", "Impersonate_Group": "system:nodes"}
        return api.json("GET", path, **user)[0] != 403

    secrets = {
        f"{user}PublishSecretRef": {"namespace": "default", "name": user}
        for user in ("node", "controller")
    }
    create("/api/v1/persistentvolumes",
           {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "claimRef": {"namespace": "default", "name": "a"},
            "csi": {"driver": "a.example", "volumeHandle": "a", **secrets}})  # fmt: skip
    api.json("POST", f"{DEFAULT}/serviceaccounts", {"metadata": {"name": "default"}})
    create(f"{DEFAULT}/pods",
           {"nodeName": "own", "containers": [{"name": "a", "image": "a"}],
            "volumes": [{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]})  # fmt: skip
    create(
        ATTACHMENTS, {"attacher": "a", "nodeName": "own", "source": {"persistentVolumeName": "a"}}
    )
    paths = [f"{ATTACHMENTS}/a", f"{DEFAULT}/secrets/node", f"{DEFAULT}/secrets/controller"]
    assert [may_read("own", path) for path in paths] == [True, True, False]
    assert not any(may_read("other", path) for path in paths)
