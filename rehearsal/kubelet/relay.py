"""An HTTP relay that forwards one request per connection."""

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

Route = Callable[[str], tuple[str, socket.socket, ssl.SSLContext | None]]
"""Maps a request line to the rewritten line, an upstream connection and its TLS context."""
Entrance = tuple[socket.socket, Route, ssl.SSLContext | None]
"""A listening socket, its route, and its TLS context (None for plaintext)."""
Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
PIECE: Final = 1 << 16


class Relay:
    """An HTTP reverse proxy that runs in a background thread as soon as it is constructed."""

    def __init__(self, entrances: Sequence[Entrance]) -> None:
        self._runner = asyncio.Runner()
        self._loop = self._runner.get_loop()
        self._over = asyncio.Event()
        self._thread = threading.Thread(target=self._main_loop, args=(entrances,), daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._loop.call_soon_threadsafe(self._over.set)
        self._thread.join()

    def _main_loop(self, entrances: Sequence[Entrance]) -> None:
        async def serve() -> None:
            async with contextlib.AsyncExitStack() as servers:
                for listening, route, tls in entrances:
                    server = await asyncio.start_server(
                        _handler_for(route), sock=listening, ssl=tls
                    )
                    servers.callback(server.close)
                await self._over.wait()

        with self._runner:
            self._runner.run(serve())


def _handler_for(route: Route) -> Handler:
    async def handle(
        client_reader: asyncio.StreamReader, client_writer: asyncio.StreamWriter
    ) -> None:
        # The client sees a failure as a closed connection.
        with contextlib.suppress(OSError, EOFError), contextlib.closing(client_writer):
            head = (await client_reader.readuntil(b"\r\n\r\n")).decode("latin-1")
            first, _, rest = head.partition("\r\n")
            first, to, tls = await asyncio.to_thread(route, first)
            if "\r\nupgrade:" not in rest.lower():
                rest = f"Connection: close\r\n{rest}"  # The next request may have another route.
            name = to.getpeername()[0] if tls else None
            reader, writer = await asyncio.open_connection(sock=to, ssl=tls, server_hostname=name)
            with contextlib.closing(writer):
                writer.write(f"{first}\r\n{rest}".encode("latin-1"))
                both = [asyncio.create_task(_pass(client_reader, writer))]
                both.append(asyncio.create_task(_pass(reader, client_writer)))
                await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
                for end in both:
                    end.cancel()

    return handle


async def _pass(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await source.read(PIECE):
            target.write(data)
            await target.drain()
