"""JSON and YAML."""

import random

import pytest

from cluster.machinery import config_files
from cluster.machinery.codec import json_codec, yaml_codec, yaml_simple
from cluster.machinery.errors import BadRequest


def test_json_survives_a_round_trip() -> None:
    obj = {"a": [1, None, "é"], "b": {"c": 1.5}}
    assert json_codec.decode(json_codec.encode(obj)) == obj


@pytest.mark.parametrize("body", [b"", b"{", b"[1]", b'"x"', b"{'a': 1}", b"\xff"])
def test_a_body_that_is_no_json_object_is_refused(body: bytes) -> None:
    with pytest.raises(BadRequest):
        json_codec.decode(body)


@pytest.mark.parametrize(("opening", "closing"), [(b"[", b"]"), (b'{"a":', b"}")])
def test_the_depth_limit_of_json_is_exact(opening: bytes, closing: bytes) -> None:
    assert json_codec.decode_any(b"[%b1%b,[],[]]" % (opening * 248, closing * 248))
    with pytest.raises(BadRequest, match="nested more than 250"):
        json_codec.decode_any(b"[%b1%b]" % (opening * 249, closing * 249))


def test_the_decoder_for_simple_yaml_agrees_with_the_general_one() -> None:
    scalars = (
        "a b 'a' y '1' 010 1.5 .inf ~ << &x *x !!str [a,1] {a,b} {a,a} |- 99999999999999999999"
    )
    words, starts = [*scalars.split(), ""], ["", "", "  ", "- ", "? ", "---\n"]
    choose, decoded = random.Random(1).choice, 0
    for _ in range(2000):
        lines = (f"{choose(starts)}{choose(words[:10])}: {choose(words)}\n" for _ in range(2))
        if simple := yaml_simple.decode(body := "".join(lines).encode()):
            assert repr([simple]) == repr(yaml_codec.decode_all(body)), body
            decoded += 1
    assert decoded > 10
    for body in (b"", b"a: 1\n'a': 2", b"<<: {a: 1}", b"a: " + b"[" * 999 + b"]" * 999):
        assert yaml_simple.decode(body) is None


@pytest.mark.parametrize("seed", range(2))
def test_edited_block_yaml_is_read_as_libyaml_reads_it(seed: int) -> None:
    manifest = "a:\n  b: 1\n  c:\n  - d: x:1\n    e:\n      - 'f'\n      - --g\n"
    manifest += '  - h\ni: []\nj:\nk: ""\n'
    edits = [*" \n-:#'\"|>?,[]{}&*!%\\\t~", "", "", "  ", "- ", ": ", " #", "on", "---", "...", "a"]
    rng, decoded = random.Random(seed), 0
    for _ in range(1500):
        text = manifest
        for at in rng.sample(range(len(text)), rng.randint(1, 3)):
            text = text[:at] + rng.choice(edits) + text[at + rng.randrange(3) :]
        if simple := yaml_simple.decode(text.encode()):
            assert repr([simple]) == repr(yaml_codec.decode_all(text.encode())), text
            decoded += 1
    assert decoded > 100


def test_yaml_is_read_with_the_types_of_json() -> None:
    assert yaml_codec.decode(b"a: 2020-01-01\n1: yes\nb: 010\n") == {
        "a": "2020-01-01", "1": True, "b": 8,
    }  # fmt: skip
    assert yaml_codec.decode_all(b"a: 1\n---\n---\nb: 2\n") == [{"a": 1}, {"b": 2}]


PLAIN = {
    "12:30": "12:30", "2020-01-01": "2020-01-01", "=": "=", "<<": "<<", "0x": "0x", "0o": "0o",
    "y": True, "On": True, "n": False, "off": False, "~": None,
    "1e-4": 0.0001, "1e3": 1000, "08": 8, "12e4567": "12e4567",
    "1.0": 1, "1.5e3": 1500, "010": 8, "0o10": 8, "0x1F": 31, "1_000": 1000, "-0b11": -3, ".5": 0.5,
}  # fmt: skip


@pytest.mark.parametrize(("word", "value"), PLAIN.items())
def test_a_plain_scalar_is_typed_as_in_kubectl(word: str, value: object) -> None:
    found = yaml_codec.decode(f"a: {word}".encode())["a"]
    assert (found, type(found)) == (value, type(value))
    assert yaml_codec.decode(yaml_codec.encode({"a": word})) == {"a": word}


@pytest.mark.parametrize("name", ["12e4567", "0891234"])
def test_a_random_name_is_a_string_even_without_quotes(name: str) -> None:
    """The files of existing clusters contain such names without quotes."""
    assert config_files.parse(f"a: {name}".encode(), "file") == {"a": name}
    assert yaml_codec.encode({"a": name}) == f"a: '{name}'\n".encode()


@pytest.mark.parametrize(
    "body", [b"a: [", b"- 1", b"", b"a: !!int x", b"a: !!python/object:os.system x"]
)
def test_a_body_that_is_no_yaml_mapping_is_refused(body: bytes) -> None:
    with pytest.raises(BadRequest):
        yaml_codec.decode(body)


@pytest.mark.parametrize("number", [2**63, 2**64, -(2**63) - 1, 10**300])
def test_numbers_beyond_64_bits_are_the_same_in_yaml_and_json(number: int) -> None:
    found = yaml_codec.decode(b"a: %d" % number)
    assert found == json_codec.decode(b'{"a": %d}' % number)
    json_codec.encode(found)


@pytest.mark.parametrize("number", [b".inf", b"-.inf", b".nan", b"1" + b"0" * 400])
def test_a_number_that_json_cannot_represent_is_rejected(number: bytes) -> None:
    with pytest.raises(BadRequest, match="unsupported value"):
        yaml_codec.decode(b"a: " + number)


def test_a_yaml_bomb_is_refused() -> None:
    bomb = b"a0: &a0 [x]\n" + b"".join(
        b"a%d: &a%d [*a%d, *a%d]\n" % (n + 1, n + 1, n, n) for n in range(20)
    )
    with pytest.raises(BadRequest, match="aliases"):
        yaml_codec.decode(bomb)


def test_yaml_survives_a_round_trip() -> None:
    obj = {"a": "2020-01-01", "b": ["true", True, "1", 1]}
    assert yaml_codec.decode(yaml_codec.encode(obj)) == obj
