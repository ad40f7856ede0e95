"""Random streams derived from a seed and a name, so that the random choices for one purpose do not affect any other
purpose.
"""

from __future__ import annotations

import functools
import hashlib
import random
import threading

_thread = threading.local()


def rng_for(seed: int, *names: int | str) -> random.Random:
    """Return a random generator that depends only on the seed and on `names`, which identify its purpose."""
    return random.Random("/".join(map(str, (seed, *names))))


def shared_rng_for(seed: int, *names: int | str) -> random.Random:
    """Like `rng_for`, but twice as fast, because it reseeds a shared generator. The result is valid until this thread's
    next call.
    """
    rng: random.Random | None = getattr(_thread, "rng", None)
    if rng is None:
        rng = _thread.rng = random.Random(0)
    rng.seed("/".join(map(str, (seed, *names))))
    return rng


@functools.lru_cache(maxsize=4096, typed=True)  # many clients of a group request the same number
def random_share_for(seed: int, *names: object) -> float:
    """Return a pseudorandom number in [0, 1) that depends only on the seed and `names`. It is ten times as fast as
    `rng_for`.
    """
    text = "/".join(map(str, (seed, *names)))
    return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=6).digest()) / 2**48
