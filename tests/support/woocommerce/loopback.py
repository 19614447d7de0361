"""Serve a fake web shop on loopback, over TLS."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import trustme
import uvicorn

from tests.support.polling import eventually_blocking
from tests.support.woocommerce.fake import FakeShop


@contextmanager
def serving(shop: FakeShop, folder: Path) -> Iterator[tuple[str, Path]]:
    """Yield the shop's URL, and the certificate to name in `SSL_CERT_FILE`."""
    authority = trustme.CA()
    trusted, certificate = folder / "authority.pem", folder / "shop.pem"
    authority.cert_pem.write_to_path(trusted)
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(certificate)
    config = uvicorn.Config(
        shop,
        interface="asgi3",
        ssl_certfile=certificate,
        lifespan="off",
        ws="none",
        date_header=False,
        log_config=None,
        timeout_graceful_shutdown=1,
    )
    server = uvicorn.Server(config)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        try:
            eventually_blocking(lambda: server.started)
            yield f"https://127.0.0.1:{listener.getsockname()[1]}", trusted
        finally:
            server.should_exit = True
            thread.join()
