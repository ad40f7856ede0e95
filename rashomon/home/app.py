"""The web application of `rashomon serve`. It adds generated pages to the file server of `server.py`.

/                              the home page; `query.py` has its parameters
/<campaign>/                   the same list for one campaign, with the campaign's state
/<campaign>/<exploration>/     the cases and saved runs of an exploration, or the analysis of a search on real replicas
/<campaign>/<run>/             the report of a run, with links back and the marks of its findings
                               while a run or such a search is active, its faults, roles, rates and latencies
/-/compare?pick=A&pick=B       two runs side by side
/?files                        the files of the results directory
"""

from __future__ import annotations

import time
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from flask import Flask, Response, request

from rashomon.harness.report.comparison.page import comparison_page
from rashomon.harness.report.comparison.run import read_compared_run
from rashomon.harness.report.index import COMPARISON
from rashomon.harness.report.page import report_page
from rashomon.harness.report.page_data import script_json
from rashomon.harness.report.render import policy, scripts, style, with_navigation
from rashomon.harness.report.run_directory import DAMAGED_DATA, is_run_directory, read_run_directory
from rashomon.home.catalog import Catalog
from rashomon.home.entry import ResultEntry
from rashomon.home.live import CURRENT_SECONDS, LiveRun
from rashomon.home.overview import Overview
from rashomon.home.page import HomePage, home_policy, render_page
from rashomon.home.query import HomeQuery
from rashomon.home.server import find_path, make_app
from rashomon.home.times import LocalClock
from rashomon.search.analysis.analysis import analyze_saved_search
from rashomon.search.analysis.page import ANALYSIS_FILE, analysis_page, analysis_script, is_analysis_of
from rashomon.search.real.earlier_formats import read_state
from rashomon.search.real.resume import STATE

_SCAN_WAIT_SECONDS = 0.7
_PAGES_OF_A_DIRECTORY = ("index.html", "report.html")
_MAX_FOLLOWED_RUNS = 4


def make_home_app(results: Path, scan_wait_seconds: float | None = _SCAN_WAIT_SECONDS) -> Flask:
    """Create the application. A page waits `scan_wait_seconds` for a scan of `results`, and then shows its progress."""
    app = make_app(results)
    site = _Site(results, scan_wait_seconds)
    app.before_request(site.generated_page)
    app.add_url_rule("/-/compare", view_func=site.comparison)
    return app


class _Site:
    def __init__(self, results: Path, scan_wait_seconds: float | None) -> None:
        self._name = str(results)
        self._root = results.resolve()
        self._catalog = Catalog(self._root)
        self._scan_wait_seconds = scan_wait_seconds
        self._follow = lru_cache(_MAX_FOLLOWED_RUNS)(LiveRun)

    def _overview(self) -> Overview:
        """Return the current entries. While the user types a search, the result of the previous scan is good enough."""
        if request.headers.get("X-Rashomon-Scan") == "no" and self._catalog.overview.is_complete:
            return self._catalog.overview
        return self._catalog.refresh(self._scan_wait_seconds)

    def generated_page(self) -> Response | None:
        """Return the page for the request's path, or None to leave the request to the file server."""
        if request.endpoint != "show" or "files" in request.args:
            return None
        relative = request.path.lstrip("/")
        parent, _, name = relative.rpartition("/")
        if name == COMPARISON:
            return self._stored_comparison(relative)
        if name and name not in _PAGES_OF_A_DIRECTORY:
            return None
        directory = find_path(self._root, parent) if parent else self._root
        if directory is None or (parent and not directory.is_dir()):
            return None
        return self._directory_page(directory.resolve(), name)

    def _directory_page(self, directory: Path, name: str) -> Response | None:
        path = "/".join(directory.relative_to(self._root).parts)
        overview = self._overview()
        entry = overview.entries_by_path.get(path)
        if name != "index.html" and is_run_directory(directory):
            return self._report(directory, overview, entry)
        if entry is not None and entry.status == "running" and not name and (directory / STATE).is_file():
            entries = reversed(overview.campaigns[entry.campaign].entries)
            return self._live(
                overview, entry, [run for run in entries if run.kind == "run" and run.status == "running"]
            )
        if entry is not None and name != "index.html":
            if entry.cases and (directory / STATE).is_file():
                return self._analysis(directory, overview, entry)
            template = "home_exploration.html" if entry.cases else "home_message.html"
            return _message_page(overview, entry, entry.case or entry.name, entry.headline, template)
        if name == "report.html" or (path and path not in overview.campaigns):
            return None
        page = HomePage(
            overview,
            HomeQuery.parse(request.args),
            LocalClock(time.time()),
            self._name,
            campaign=overview.campaigns[path] if path else None,
            has_comparison=(directory / COMPARISON).is_file(),
        )
        return Response(page.html(), headers={"Content-Security-Policy": home_policy(), "X-Rashomon-Home": "yes"})

    def _report(self, directory: Path, overview: Overview, entry: ResultEntry | None) -> Response:
        """Serve the stored report if it is complete and has the current script. Otherwise render it without saving it."""
        page = _read_page(directory / "report.html")
        if scripts() not in page or not page.rstrip().endswith("</html>"):
            if entry is not None and entry.status == "running":
                return self._live(overview, entry, [entry])
            try:
                page = report_page(read_run_directory(directory))[0]
            except Exception as error:  # the files may contain anything
                return _message_page(
                    overview,
                    entry,
                    directory.name,
                    f"The report cannot be shown, because the files of the run are damaged ({type(error).__name__}).",
                )
        return _with_links(page, overview, entry) if directory != self._root else _html(page)

    def _live(self, overview: Overview, entry: ResultEntry, runs: list[ResultEntry]) -> Response:
        """Serve the page of an active run or search, with the state of the first of its `runs`."""
        live = None
        with suppress(OSError, *DAMAGED_DATA):  # the cluster is still starting, or the files contain anything
            live = self._follow(self._root / runs[0].path).view() if runs else None
        script = scripts("view.js", "canvas.js", "model.js", "plots.js", "live.js")
        page = render_page(
            "home_live.html",
            overview,
            policy=policy(script),
            style=style("base.css", "report.css"),
            script=script,
            entry=entry,
            campaign=entry.campaign,
            runs=runs,
            live=live,
            data=script_json(live and live.plots),
            current_seconds=CURRENT_SECONDS,
        )
        response = _html(page)
        response.headers["Content-Security-Policy"] = f"sandbox allow-scripts; {policy(script)}"
        return response

    def _analysis(self, directory: Path, overview: Overview, entry: ResultEntry) -> Response:
        """Serve the stored analysis of a search. If it is missing or outdated, render one without saving it."""
        file = directory / ANALYSIS_FILE
        try:
            page = _read_page(file) if file.is_file() and not file.is_symlink() else ""
            state = read_state((directory / STATE).read_bytes())
            if not is_analysis_of(page, state):
                page = analysis_page(analyze_saved_search(state, directory))
        except Exception as error:  # the files may contain anything
            message = (
                f"The analysis cannot be shown, because the files of the search are damaged ({type(error).__name__})."
            )
            return _message_page(overview, entry, entry.case, message)
        response = _with_links(page, overview, entry) if directory != self._root else _html(page)
        response.headers["Content-Security-Policy"] = f"sandbox allow-scripts; {policy(analysis_script())}"
        if entry.status == "running":
            response.headers["Refresh"] = "30"
        return response

    def _stored_comparison(self, relative: str) -> Response | None:
        file = find_path(self._root, relative)
        page = _read_page(file) if file else ""
        return _with_links(page, self._catalog.overview, None, relative.rpartition("/")[0]) if page else None

    def comparison(self) -> Response:
        overview = self._overview()
        entries = [overview.entries_by_path.get(path) for path in request.args.getlist("pick")]
        directories = [self._root / entry.path for entry in entries if entry is not None and entry.is_comparable]
        message = "Select exactly two finished runs on the home page."
        if len(entries) == len(directories) == 2:
            try:
                runs = read_compared_run(directories[0]), read_compared_run(directories[1])
                return _with_links(comparison_page("", runs, self._root / "-"), overview, None)
            except Exception as error:  # the files may contain anything
                message = f"The files of one of the runs are damaged ({type(error).__name__})."
        response = _message_page(overview, None, "Nothing to compare", message)
        response.status_code = 400
        return response


def _with_links(page: str, overview: Overview, entry: ResultEntry | None, campaign: str = "") -> Response:
    links = render_page("home_links.html", overview, entry=entry, campaign=entry.campaign if entry else campaign)
    return _html(with_navigation(page, links))


def _message_page(
    overview: Overview, entry: ResultEntry | None, title: str, message: str, template: str = "home_message.html"
) -> Response:
    campaign = entry.campaign if entry else ""
    response = _html(render_page(template, overview, entry=entry, campaign=campaign, title=title, message=message))
    if entry is not None and entry.status == "running":
        response.headers["Refresh"] = "2"
    return response


def _read_page(file: Path) -> str:
    with suppress(OSError):
        return file.read_text("utf-8", errors="replace")
    return ""


def _html(page: str) -> Response:
    return Response(page.encode(errors="replace"), mimetype="text/html")
