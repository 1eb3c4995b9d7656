"""What is shipped to hosts without raykube."""

from actors.hosts import package


def test_indirect_dependencies_are_included_but_not_ray_or_the_tools_of_developers():
    names = {
        each.name.lower() for each in package.distributions("raykube", without=package.NOT_SHIPPED)
    }
    assert {"raykube", "cryptography", "cffi", "pysyncobj"} <= names
    assert not {"ray", "py-rattler", "pytest", "mfusepy"} & names


def test_an_extra_is_included_if_it_is_installed():
    names = {each.name for each in package.distributions("raykube", ("io-faults", "plots"), "ray")}
    assert "mfusepy" in names


def test_scripts_and_bytecode_are_excluded():
    names = dict(package.installed_files(package.distributions("pytest")[0]))
    assert "pytest/__init__.py" in names
    assert not [name for name in names if name.startswith("..") or name.endswith(".pyc")]
