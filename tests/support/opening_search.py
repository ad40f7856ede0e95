"""The command line of Rashomon, with a search that ends once each kind of fault has hit the leader and a follower."""

from rashomon.cli.main import main
from rashomon.search.real.pattern_search import PatternSearch
from rashomon.search.real.playbook import PATTERNS
from rashomon.search.real.point_search import PointSearch
from rashomon.search.real.search import Search

next_trial = Search.next_trial
first_pass = PatternSearch.first_pass
_SINGLE_OUTAGES = ("the leader is killed", "the leader loses power")


def early_patterns(search):
    followers = [name for name, pattern in PATTERNS.items() if pattern.hits_each_replica]
    return [trial for trial in first_pass(search) if trial.is_opening or trial.words in (*followers, *_SINGLE_OUTAGES)]


def next_opening_trial(search, *arguments, **options):
    trial = next_trial(search, *arguments, **options)
    return trial if search.patterns.first_pass() or search.confirmations.pending else None


if __name__ == "__main__":
    Search.next_trial = next_opening_trial
    PatternSearch.first_pass = early_patterns
    PatternSearch.trials = PointSearch.trials = lambda search, *running: iter(())
    main()
