"""Makes the variable TZ set the local time, as on Linux. dates.c does the rest."""

import io
import os
import struct
import time
from datetime import datetime
from zoneinfo import ZoneInfo

import _guesthand as host


def find(name: str) -> ZoneInfo:
    try:
        return ZoneInfo(name)
    except (KeyError, ValueError, OSError):
        pass
    # A rule such as CET-1CEST,M3.5.0,M10.5.0/3 is the last line of a zone's file (RFC 8536).
    empty = struct.pack(">5s15x6l", b"TZif2", 0, 0, 0, 0, 0, 0)
    try:
        return ZoneInfo.from_file(io.BytesIO(empty * 2 + f"\n{name}\n".encode()))
    except ValueError:
        raise ValueError(f"TZ={name} is not a time zone, such as Europe/Berlin") from None


def tzset() -> None:
    name = os.environ.get("TZ", "").removeprefix(":").removeprefix("/usr/share/zoneinfo/")
    zone = find("UTC" if name in ("", "/etc/localtime") else name)

    def at(seconds: float) -> tuple[int, bool, str | None]:
        local: datetime = datetime.fromtimestamp(seconds, zone)
        offset = local.utcoffset()
        return int(offset.total_seconds()) if offset else 0, bool(local.dst()), local.tzname()

    host.set_zone(None if zone.key == "UTC" else at)
    year = time.gmtime().tm_year
    winter, summer = sorted(at(datetime(year, month, 1, tzinfo=zone).timestamp()) for month in (1, 7))
    vars(time).update(timezone=-winter[0], altzone=-summer[0], daylight=int(winter[0] != summer[0]),
                      tzname=(winter[2], summer[2]))
