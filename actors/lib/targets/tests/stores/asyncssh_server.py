"""AsyncSSH as an SFTP server on loopback, for the directory in the argument. Prints its port.

It has an ECDSA host key, and neither Curve25519 nor a cipher with built-in authentication.
"""

import asyncio
import sys

import asyncssh


class Server(asyncssh.SSHServer):
    """Accepts one password."""

    def password_auth_supported(self) -> bool:
        return True

    def validate_password(self, username: str, password: str) -> bool:
        return (username, password) == ("storage", "sesame")


async def serve(directory: bytes) -> None:
    server = await asyncssh.listen(
        "127.0.0.1",
        0,
        server_factory=Server,
        server_host_keys=[asyncssh.generate_private_key("ecdsa-sha2-nistp256")],
        kex_algs=["ecdh-sha2-nistp256"],
        encryption_algs=["aes128-ctr"],
        sftp_factory=lambda channel: asyncssh.SFTPServer(channel, chroot=directory),
    )
    print(server.get_port())
    await server.wait_closed()


asyncio.run(serve(sys.argv[1].encode()))
