"""A small web server for the files of the results directory. It listens only on the loopback interface.

The files may come from someone else. Every response is therefore sandboxed: the browser gives it no access to the
server's other content, loads nothing for it, and runs no script in it other than the script of Rashomon's reports.
`rashomon.home` adds the pages that are generated on request.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable
from pathlib import Path

from flask import Flask, Response, redirect, render_template_string, request, send_from_directory
from werkzeug.security import safe_join

from rashomon.common.text import visible
from rashomon.harness.report.render import policy, scripts
from rashomon.node.server import reject_browser_requests

_LISTING = """<!doctype html><html lang="en"><meta charset="utf-8"><title>{{ title }}</title>
<style>body{font:16px/1.6 system-ui,sans-serif;max-width:50rem;margin:3rem auto;padding:0 1rem}
:root{color-scheme:light dark}</style><a href="/">All results</a><h1>{{ title }}</h1>
{% if not entries %}<p>No results yet. Start with <code>rashomon run quickstart</code>.</p>{% endif %}
<ul>{% for name in entries %}<li><a href="{{ name|urlencode }}">{{ name }}</a></li>{% endfor %}</ul></html>"""


def make_app(results: Path) -> Flask:
    """Create the web application. For a directory, it serves `index.html`, or `report.html`, or else a file listing.

    With the query `?files`, it always serves the listing.
    """
    app = Flask(__name__)
    reject_browser_requests(app)
    root = results.resolve()

    sandbox = f"sandbox allow-scripts; {policy(scripts())}"

    @app.after_request
    def restrict(response: Response) -> Response:
        response.headers.setdefault("Content-Security-Policy", sandbox)
        response.headers["X-Content-Type-Options"] = "nosniff"
        response.headers["X-Frame-Options"] = "DENY"
        response.headers["Cross-Origin-Resource-Policy"] = "same-origin"
        response.headers.setdefault("Cache-Control", "no-cache")
        return response

    @app.errorhandler(OSError)
    def unreadable(error: OSError) -> Response:
        return Response(f"This file cannot be read: {error.strerror}.", 404, mimetype="text/plain")

    @app.get("/")
    @app.get("/<path:relative>")
    def show(relative: str = "") -> Response | str | tuple[str, int]:
        path = find_path(root, relative)
        if path is None:
            return 'This file or directory does not exist. <a href="/">All results</a>', 404
        if path.is_file():
            return send_from_directory(root, relative)
        if relative and not relative.endswith("/"):
            return Response(status=308, headers={"Location": redirect(f"/{relative}/").location or "/"})
        for page in () if "files" in request.args else ("index.html", "report.html"):
            if _is_inside(path / page, root) and (path / page).is_file():
                return send_from_directory(path, page)
        entries = sorted(
            (visible(entry.name) + ("/" if entry.is_dir() else "") for entry in path.iterdir() if entry.name[0] != "."),
            reverse=True,
        )
        return render_template_string(_LISTING, title=f"results/{relative}", entries=entries)

    return app


def find_path(root: Path, relative: str) -> Path | None:
    """Return the file or directory that a URL path names, or None if there is none inside `root`."""
    joined = safe_join(str(root), relative) if relative else str(root)
    return Path(joined) if joined is not None and _is_inside(Path(joined), root) else None


def _is_inside(path: Path, root: Path) -> bool:
    """Return whether a path is a regular file or a directory inside `root`, after following symbolic links."""
    try:
        return path.resolve().is_relative_to(root) and (path.is_file() or path.is_dir())
    except (OSError, ValueError, RuntimeError):  # the name is too long or contains NUL, or the links form a cycle
        return False


def serve_app(app: Flask, port: int, ready: Callable[[str], None]) -> None:
    """Serve an application until Ctrl-C, and call `ready` with its URL. Raises `OSError` if the port is unavailable."""
    import waitress

    logging.getLogger("waitress.queue").setLevel(logging.ERROR)  # it warns about each request that waits for a thread
    with socket.create_server(("127.0.0.1", port)) as listener:
        server = waitress.create_server(app, sockets=[listener], threads=6)
        try:
            ready(f"http://127.0.0.1:{port}/")
            server.run()
        finally:
            server.close()
