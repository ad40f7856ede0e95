"""Strictly serializable transactions on lists. The database is one value in `lin-kv`, which is replaced by compare-and-set.

Bug `write-without-cas`: the value is replaced by a plain write, which discards concurrent transactions.
"""

from messaging import PRECONDITION_FAILED, TRANSACTION_CONFLICT, Node, RequestError, selected_bug

node = Node()
skips_cas = selected_bug("write-without-cas")


def commit(before, after):
    """Replace the database. The request is not repeated: after a timeout, the client learns that the outcome is unknown."""
    if skips_cas:
        request = {"type": "write", "key": "database", "value": after}
    else:
        request = {"type": "cas", "key": "database", "from": before, "to": after, "create_if_not_exists": True}
    try:
        node.call("lin-kv", request)
    except RequestError as error:
        if error.code == PRECONDITION_FAILED:
            raise RequestError(TRANSACTION_CONFLICT, "another transaction committed first") from None
        raise


@node.handler
def txn(body, src):
    before = node.read("lin-kv", "database", {})
    after = dict(before)
    steps = []
    for function, key, value in body["txn"]:
        if function == "append":
            after[str(key)] = [*after.get(str(key), []), value]
        steps.append([function, key, after.get(str(key)) if function == "r" else value])
    if after != before:
        commit(before, after)
    return {"txn": steps}


node.run()
