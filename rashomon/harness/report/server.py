"""A small web server for the results directory. It listens only on the loopback interface."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from flask import Flask, Response, redirect, render_template_string, send_from_directory
from werkzeug.security import safe_join

from rashomon.node.server import reject_browser_requests

_LISTING = """<!doctype html><html lang="en"><meta charset="utf-8"><title>{{ title }}</title>
<style>body{font:16px/1.6 system-ui,sans-serif;max-width:50rem;margin:3rem auto;padding:0 1rem}
:root{color-scheme:light dark}</style><h1>{{ title }}</h1>
{% if not entries %}<p>No results yet. Start with <code>rashomon run quickstart</code>.</p>{% endif %}
<ul>{% for name in entries %}<li><a href="{{ name|urlencode }}">{{ name }}</a></li>{% endfor %}</ul></html>"""


def make_app(results: Path) -> Flask:
    """Create the web application. For a directory, it serves `index.html`, or `report.html`, or else a file listing."""
    app = Flask(__name__)
    reject_browser_requests(app)
    root = results.resolve()

    @app.get("/")
    @app.get("/<path:relative>")
    def show(relative: str = "") -> Response | str | tuple[str, int]:
        joined = safe_join(str(root), relative) if relative else str(root)
        if joined is None or not _is_inside(Path(joined), root):
            return "Not found.", 404
        path = Path(joined)
        if path.is_file():
            return send_from_directory(root, relative)
        if relative and not relative.endswith("/"):
            return Response(status=308, headers={"Location": redirect(f"/{relative}/").location or "/"})
        for page in ("index.html", "report.html"):
            if _is_inside(path / page, root) and (path / page).is_file():
                return send_from_directory(path, page)
        entries = sorted(
            (entry.name + ("/" if entry.is_dir() else "") for entry in path.iterdir() if entry.name[0] != "."),
            reverse=True,
        )
        return render_template_string(_LISTING, title=f"results/{relative}", entries=entries)

    return app


def _is_inside(path: Path, root: Path) -> bool:
    """Return whether a path is a regular file or a directory inside `root`, after following symbolic links."""
    try:
        return path.resolve().is_relative_to(root) and (path.is_file() or path.is_dir())
    except (OSError, ValueError, RuntimeError):  # the name is too long or contains NUL, or the links form a cycle
        return False


def serve_results(results: Path, port: int, ready: Callable[[str], None]) -> None:
    """Serve the results directory until Ctrl-C, and call `ready` with the URL. Raises `OSError` if the port is
    unavailable.
    """
    import waitress

    server = waitress.create_server(make_app(results), host="127.0.0.1", port=port, threads=4)
    ready(f"http://127.0.0.1:{port}/")
    try:
        server.run()
    finally:
        server.close()
