"""Forwards a TCP port or a Unix socket to another server: `forwarder.py PORT_OR_PATH HOST PORT`."""

import asyncio
import sys
from contextlib import closing
from pathlib import Path

PLACE, HOST, PORT = sys.argv[1:]


async def copy(reader, writer):
    with closing(writer):
        while data := await reader.read(65536):
            writer.write(data)


async def forward(reader, writer):
    with closing(writer):
        their_reader, their_writer = await asyncio.open_connection(HOST, PORT)
        await asyncio.gather(copy(reader, their_writer), copy(their_reader, writer), return_exceptions=True)


async def serve():
    listening = (
        asyncio.start_server(forward, port=PLACE) if PLACE.isdecimal() else asyncio.start_unix_server(forward, PLACE)
    )
    await (await listening).serve_forever()


Path(PLACE).parent.mkdir(parents=True, exist_ok=True)
asyncio.run(serve())
