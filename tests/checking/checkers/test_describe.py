"""The notation of times in sentences."""

from __future__ import annotations

from inline_snapshot import snapshot

from rashomon.checking.checkers.text.describe import replace_whole_seconds, round_times, seconds, seen


def test_whole_seconds_are_found_again_in_any_wording() -> None:
    sentence = round_times(f'{seconds(3 * 10**9)}, "took 2.0 s" ({seconds(12 * 10**9)}) {seconds(1_500_000_000)}')
    assert replace_whole_seconds(sentence, "event {}".format) == snapshot('event 3, "took 2.0 s" (event 12) 1.500 s')


def test_a_long_list_is_cut_between_its_elements() -> None:
    assert seen(list(range(50_000_001, 50_000_020))) == "[..., 50000015, 50000016, 50000017, 50000018, 50000019]"
