"""A contract type for import-linter. `pyproject.toml` uses it."""

from __future__ import annotations

from graphlib import CycleError, TopologicalSorter

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, output


class AcyclicModules(Contract):
    """No module imports itself through other modules, not even lazily or for type checking.

    The built-in `acyclic_siblings` treats each package as one unit, so it cannot check packages
    whose subpackages use different parts of each other.
    """

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        imports = {
            module: [
                imported
                for imported in graph.find_modules_directly_imported_by(module)
                if imported != module
            ]
            for module in graph.modules
        }
        try:
            TopologicalSorter(imports).prepare()
        except CycleError as error:
            return ContractCheck(kept=False, metadata={"cycle": error.args[1][::-1]})
        return ContractCheck(kept=True)

    def render_broken_contract(self, check: ContractCheck) -> None:
        output.print_error("Import cycle: " + " -> ".join(check.metadata["cycle"]))
