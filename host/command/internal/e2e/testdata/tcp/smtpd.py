"""Runs aiosmtpd with a password: smtpd.py PORT PASSWORD. It keeps each mail in the folder mail/new.

If there is a cert.pem, clients must use STARTTLS.
"""

import asyncio
import os
import ssl
import sys

from aiosmtpd.handlers import Mailbox
from aiosmtpd.smtp import SMTP

secure = os.path.exists("cert.pem")
context = None
if secure:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("cert.pem", "key.pem")


def session():
    return SMTP(Mailbox("mail"), hostname="localhost", tls_context=context, require_starttls=secure,
                auth_required=True, auth_require_tls=secure,
                auth_callback=lambda mechanism, user, password: password.decode() == sys.argv[2])


async def main():
    server = await asyncio.get_running_loop().create_server(session, "127.0.0.1", int(sys.argv[1]))
    await server.serve_forever()


asyncio.run(main())
