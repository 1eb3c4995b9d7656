"""A faster `ray start`, which also starts the first zygote (see `ray_worker`).

Ray's CLI spends a third of its CPU time importing the subcommands for jobs, state and Serve. The
CLI tolerates errors in those imports, so this program blocks them.
"""

from __future__ import annotations

import gc
import os
import sys

from actors.hosts import ray_worker

LEFT_OUT = ("ray.util.state.state_cli", "ray.dashboard.modules.job.cli", "ray.serve.scripts")

if __name__ == "__main__":
    del sys.path[0]  # In this directory, `ray` is raykube's own module.
    gc.disable()  # This process mostly imports modules, and exits within seconds.
    if ray_worker.PRELOAD in os.environ:
        ray_worker.start_early(sys.argv)
    sys.modules.update(dict.fromkeys(LEFT_OUT))  # type: ignore[arg-type]  # None: not to be had
    from ray.scripts.scripts import main

    main()
