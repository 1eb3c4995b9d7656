"""Runs each of Inspect's sandbox self-checks as a sample, and prints the errors as JSON."""

import json
import sys

import inspect_ai
import raykube_sandbox
from inspect_ai.dataset import Sample
from inspect_ai.solver import solver
from inspect_ai.util import sandbox
from inspect_ai.util._sandbox import self_check


@solver
def run_check():
    async def solve(state, generate):
        # Inspect's wrapper converts some errors, so the checks get the provider itself.
        await getattr(self_check, state.sample_id)(
            sandbox().as_type(raykube_sandbox.RaykubeSandbox)
        )
        state.store.set("passed", True)
        return state

    return solve


def errors_with(image: str) -> dict[str, str]:
    samples = [Sample(name, id=name) for name in self_check.__all__]
    task = inspect_ai.Task(samples, solver=run_check(), sandbox=("raykube", image))
    (log,) = inspect_ai.eval(task, model="none", display="none", fail_on_error=False, max_samples=3)
    assert log.status == "success", log.error
    return {
        sample.id: "" if sample.store.get("passed") else str(sample.error and sample.error.message)
        for sample in log.samples
    }


if __name__ == "__main__":
    print(json.dumps([errors_with(image) for image in sys.argv[1:]]))
