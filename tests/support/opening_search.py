"""The command line of Rashomon, with a search that ends after its opening runs."""

from rashomon.cli.main import main
from rashomon.harness.explore.real.point_search import PointSearch
from rashomon.harness.explore.real.search import Search

next_trial = Search.next_trial


def next_opening_trial(search, *arguments, **options):
    trial = next_trial(search, *arguments, **options)
    return trial if trial and (trial.is_opening or search.confirmations.pending) else None


if __name__ == "__main__":
    Search.next_trial = next_opening_trial
    PointSearch.trials = lambda search: iter(())
    main()
