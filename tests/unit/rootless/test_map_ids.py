"""Ranges in the format of subuid(5)."""

from cluster.rootless.map_ids import first_range


def test_the_first_whole_line_of_the_user_counts() -> None:
    text = "# ada:1:2\n\nadam:3:4\nada:5\nada:x:6\n1000:100000:65536 \r\nada:7:8"
    assert first_range(text, ["1000", "ada"]) == (100000, 65536)
    assert first_range(text, ["1001", "ada"]) == (7, 8)
    assert first_range(text, ["1002"]) is None
