"""Exchanges JSON lines on standard input and output. Each request is handled in its own thread."""

import itertools
import json
import os
import queue
import sys
import threading
import traceback

TIMEOUT = 0
KEY_DOES_NOT_EXIST = 20
PRECONDITION_FAILED = 22
TRANSACTION_CONFLICT = 30


class RequestError(Exception):
    """An error response. A handler raises it to send one, and `Node.call` raises it when one arrives."""

    def __init__(self, code, text):
        super().__init__(text)
        self.code = code


def selected_bug(*known):
    """Return the name of the bug that the command line selects, or None."""
    if len(sys.argv) > 1 and sys.argv[1] not in known:
        sys.exit(f"unknown bug {sys.argv[1]}, expected one of {known}")
    return sys.argv[1] if len(sys.argv) > 1 else None


def start_thread(function, *arguments):
    """Run a function in the background. An exception in it ends the program."""

    def run():
        try:
            function(*arguments)
        except Exception:
            traceback.print_exc()
            os._exit(1)

    threading.Thread(target=run, daemon=True).start()


class Node:
    """This program's end of the network."""

    def __init__(self):
        self.id = None
        self.peers = []
        self._handlers = {"init": lambda body, src: None}
        self._message_ids = itertools.count(1)
        self._responses_by_id = {}
        self._output_lock = threading.Lock()

    def handler(self, function):
        """Register `function(body, src)` for the message type of its name. It returns the fields of the response, if any."""
        self._handlers[function.__name__] = function
        return function

    def send(self, dest, body):
        line = json.dumps({"src": self.id, "dest": dest, "body": body})
        with self._output_lock:
            sys.stdout.write(line + "\n")
            sys.stdout.flush()

    def call(self, dest, body):
        """Send a request once, and return the body of the response."""
        message_id = next(self._message_ids)
        responses = self._responses_by_id[message_id] = queue.SimpleQueue()
        self.send(dest, {**body, "msg_id": message_id})
        try:
            response = responses.get(timeout=0.5)
        except queue.Empty:
            raise RequestError(TIMEOUT, f"no response from {dest}") from None
        finally:
            del self._responses_by_id[message_id]
        if response["type"] == "error":
            raise RequestError(response["code"], response.get("text", ""))
        return response

    def call_until_answered(self, dest, body):
        """Repeat a request until a response arrives. The request must be safe to execute several times."""
        while True:
            try:
                return self.call(dest, body)
            except RequestError as error:
                if error.code != TIMEOUT:
                    raise

    def read(self, service, key, default):
        """Return the value of a key in a key-value service, or `default` if the key does not exist."""
        try:
            return self.call_until_answered(service, {"type": "read", "key": key})["value"]
        except RequestError as error:
            if error.code != KEY_DOES_NOT_EXIST:
                raise
            return default

    def run(self):
        """Handle messages until standard input is closed."""
        for line in sys.stdin:
            message = json.loads(line)
            body = message["body"]
            if body["type"] == "init":
                self.id = body["node_id"]
                self.peers = [name for name in body["node_ids"] if name != self.id]
            if "in_reply_to" in body:
                if responses := self._responses_by_id.get(body["in_reply_to"]):
                    responses.put(body)
            elif self.id is not None:  # a peer's message can overtake init
                start_thread(self._handle, body, message["src"])

    def _handle(self, body, src):
        try:
            response = {"type": body["type"] + "_ok", **(self._handlers[body["type"]](body, src) or {})}
        except RequestError as error:
            response = {"type": "error", "code": error.code, "text": str(error)}
        if "msg_id" in body:
            self.send(src, {**response, "in_reply_to": body["msg_id"]})
