"""The code that is mutated, and the tests that may catch the mutants."""

AREAS = {
    "lifecycle": (
        "cluster/lifecycle/shutdown.py",
        "cluster/lifecycle/intents.py",
        "cluster/lifecycle/recover.py",
        "cluster/lifecycle/hosts/host_cleanup.py",
        "cluster/lifecycle/hosts/new_head.py",
        "cluster/lifecycle/directory/store_marks.py",
        "cluster/lifecycle/store/store_directories.py",
        "cluster/lifecycle/store/store_recovery.py",
        "cluster/lifecycle/store/store_replace.py",
    ),
    "backups": (
        "raftstore/backup/retention.py",
        "raftstore/backup/saving.py",
        "raftstore/backup/restoring.py",
        "cluster/lifecycle/store/store_backup.py",
        "cluster/lifecycle/backups/catalog.py",
        "cluster/lifecycle/backups/planning.py",
        "cluster/lifecycle/backups/restoring.py",
        "cluster/lifecycle/backups/saving.py",
        "cluster/kubelet/volumes/backup/restoring.py",
    ),
    "volumes": (
        "cluster/kubelet/volumes/local_store.py",
        "cluster/kubelet/volumes/shared_directory.py",
        "cluster/kubelet/volumes/moving/copies.py",
        "cluster/kubelet/volumes/moving/replica.py",
        "cluster/controllers/storage/moves/planning.py",
        "cluster/controllers/storage/local_volumes.py",
        "cluster/controllers/storage/volume_protection.py",
    ),
    "images": (
        "cluster/kubelet/images/collection.py",
        "cluster/engine/images/roots.py:is_used,use,_hold,remove,collect,_discard,_empty_trash",
        "cluster/engine/images/store.py:forget,lease,_commit,_reachable,collect,_remove_old",
    ),
    "claims": (
        "cluster/lab/results/claims.py",
        "cluster/lab/results/health.py",
        "cluster/lab/chaos/verdict.py",
        "cluster/lab/chaos/control_plane_claims.py",
        "cluster/lab/chaos/coverage.py",
        "cluster/lab/chaos/baseline.py",
        "cluster/lab/chaos/stability.py",
    ),
}
"""Each entry is a file, or FILE:FUNCTION,FUNCTION for a part of a file."""

TESTS = (
    "tests/unit/lifecycle",
    "tests/unit/cli",
    "tests/unit/compose",
    "tests/unit/controllers",
    "tests/unit/raftstore/test_backup.py",
    "tests/unit/raftstore/test_retention.py",
    "tests/unit/kubelet/images",
    "tests/unit/kubelet/test_shared_directory.py",
    "tests/unit/kubelet/test_volume_archives.py",
    "tests/unit/kubelet/test_volume_copies.py",
    "tests/unit/kubelet/test_volume_restoration.py",
    "tests/unit/kubelet/test_volumes.py",
    "tests/unit/lab/chaos",
    "tests/unit/lab/results",
    "tests/unit/lab/stress/test_stress_verdict.py",
    "tests/behaviour/control/test_controllers_volumes.py",
    "tests/behaviour/control/test_hosts_simulation.py",
    "tests/behaviour/volumes/test_moves.py",
    "tests/behaviour/volumes/test_restic_backups.py",
    "tests/behaviour/volumes/test_shared_volumes.py",
)
"""Of these, the tests that are marked `more` or `cluster` are left out."""
