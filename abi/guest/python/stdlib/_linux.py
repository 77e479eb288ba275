"""The names that standard modules have on Linux but not in WASI: those that work here, and those that are refused.
docs/languages/python-differences.md shows the result, and a test compares that page with CPython."""

import errno
import os
import sys
import time
from collections.abc import Callable, Iterable
from functools import cache
from types import FrameType
from typing import Any, NoReturn

import _modes
import _refusals

USER = _modes.USER
SERVICES = {"ftp": 21, "ssh": 22, "smtp": 25, "domain": 53, "http": 80, "pop3": 110, "imap": 143, "ldap": 389,
            "https": 443, "submissions": 465, "submission": 587, "ldaps": 636, "imaps": 993, "pop3s": 995}
PROTOCOLS = {"ip": 0, "icmp": 1, "tcp": 6, "udp": 17}

# By the reason, the names whose use is a refusal.
REFUSED = {
    "a handler has no other processes": {
        "os": """execv execve fork forkpty getpgid getsid killpg nice pidfd_open pipe pipe2 posix_spawn posix_spawnp
            setpgid setpgrp setpriority setsid spawnl spawnle spawnlp spawnlpe spawnv spawnve spawnvp spawnvpe wait
            wait3 wait4 waitid waitpid waitstatus_to_exitcode WCOREDUMP WEXITSTATUS WIFCONTINUED WIFEXITED WIFSIGNALED
            WIFSTOPPED WSTOPSIG WTERMSIG P_NOWAIT P_NOWAITO P_WAIT WCONTINUED WEXITED WNOHANG WNOWAIT WSTOPPED
            WUNTRACED""",
        "socketserver": "ForkingMixIn ForkingTCPServer ForkingUDPServer",
    },
    "a handler gets no signals; the key timeout limits its time": {
        "signal": """pause pidfd_send_signal pthread_kill pthread_sigmask siginterrupt sigpending sigtimedwait sigwait
            sigwaitinfo ItimerError""",
    },
    "a handler has one user": {
        "os": "getgrouplist initgroups setegid seteuid setgid setgroups setregid setresgid setresuid setreuid setuid",
    },
    "a handler has no terminal or screen": {
        "os": "ctermid grantpt login_tty openpty posix_openpt ptsname tcgetpgrp tcsetpgrp unlockpt",
    },
    "a handler has only plain files and folders": {
        "os": """copy_file_range dup2 fchdir fwalk getxattr listxattr memfd_create mkfifo mknod posix_fallocate
            removexattr sendfile setxattr splice sync O_ASYNC O_DIRECT O_PATH O_TMPFILE SEEK_DATA SEEK_HOLE""",
    },
    "a handler has no operating system to ask": {
        "os": """chroot eventfd eventfd_read eventfd_write fstatvfs getloadavg sched_get_priority_max
            sched_get_priority_min sched_getparam sched_getscheduler sched_rr_get_interval sched_setaffinity
            sched_setparam sched_setscheduler setns statvfs timerfd_create timerfd_gettime timerfd_gettime_ns
            timerfd_settime timerfd_settime_ns unshare""",
        "locale": "bind_textdomain_codeset bindtextdomain dcgettext dgettext gettext textdomain",
        "select": "epoll",
        "selectors": "EpollSelector",
        "shutil": "disk_usage",
        "socket": "if_indextoname if_nameindex if_nametoindex sethostname",
        "time": "clock_settime clock_settime_ns pthread_getcpuclockid",
    },
    "a handler has only TCP connections to servers": {
        "asyncio": "open_unix_connection start_unix_server",
        "socket": "recv_fds send_fds AF_NETLINK AF_PACKET AF_UNIX CMSG_LEN CMSG_SPACE MSG_OOB SOCK_RAW SOCK_SEQPACKET",
        "socket.socket": "detach dup recvfrom recvfrom_into recvmsg recvmsg_into sendfile sendmsg",
        "socketserver": "ThreadingUnixDatagramServer ThreadingUnixStreamServer UnixDatagramServer UnixStreamServer",
    },
    "the host does TLS, and shows no certificate": {"socket.socket": "cipher getpeercert unwrap"},
}

# Portable code asks for these to choose its way, so hasattr does not find them even for the author.
SWITCHES = {"fork", "forkpty", "epoll", "EpollSelector", "ForkingMixIn"}

# The errors that only Linux has. No call fails with them, and their numbers there mean other errors in WASI.
LINUX_ERRORS = """
    EADV EBADE EBADFD EBADR EBADRQC EBADSLT EBFONT ECHRNG ECOMM EDEADLOCK EDOTDOT EHOSTDOWN EISNAM
    EKEYEXPIRED EKEYREJECTED EKEYREVOKED EL2HLT EL2NSYNC EL3HLT EL3RST ELIBACC ELIBBAD ELIBEXEC ELIBMAX
    ELIBSCN ELNRNG EMEDIUMTYPE ENAVAIL ENOANO ENOCSI ENODATA ENOKEY ENOMEDIUM ENONET ENOPKG ENOSR ENOSTR
    ENOTBLK ENOTNAM ENOTUNIQ EPFNOSUPPORT EREMCHG EREMOTE EREMOTEIO ERESTART ERFKILL ESOCKTNOSUPPORT ESRMNT
    ESTRPIPE ETIME ETOOMANYREFS EUCLEAN EUNATCH EUSERS EXFULL""".split()


def refusal(name: str, why: str) -> OSError:
    return _refusals.watched(OSError(errno.ENOTSUP, f"{name} is not available: {why}"))


def refusing(name: str, why: str) -> Callable[..., NoReturn]:
    def refuse(*args: object, **named: object) -> NoReturn:
        raise refusal(name, why)

    vars(refuse)["absent"] = f"{name}, which is not available: {why}"  # for the report of build
    return refuse


def no_terminal(*fd: int) -> NoReturn:
    """A worker on Linux gets the same error."""
    raise OSError(errno.ENOTTY, "Inappropriate ioctl for device")


def chown(path: Any, uid: int, gid: int, **named: Any) -> None:
    os.stat(path, **named)
    if not {uid, gid} <= {-1, USER}:
        raise refusal("a change of a file's owner", "a handler has one user")


def kill(pid: int, signal: int, /) -> None:
    """Signal 0 asks whether a process lives. A caller takes any error for a no, and may then break a live lock."""
    if signal != 0:
        raise refusal("os.kill", "a handler has no other processes")
    if pid != os.getpid():
        _refusals.unknown_process(sys._getframe(1))


def alarm(seconds: float, /) -> int:
    if seconds:
        raise refusal("a timer with a signal", "a handler gets no signals; the key timeout limits its time")
    return 0


def setitimer(which: int, seconds: float, interval: float = 0, /) -> tuple[float, float]:
    return float(alarm(seconds)), 0.0


def fill(buffers: Iterable[Any], read: Callable[[int], bytes]) -> int:
    views = [memoryview(buffer).cast("B") for buffer in buffers]
    data = read(sum(map(len, views)))
    at = 0
    for view in views:
        part = data[at:at + len(view)]
        view[:len(part)] = part
        at += len(part)
    return at


def lockf(fd: int, command: int, length: int, /) -> None:
    import _fcntl
    _fcntl._posix_lockf(fd, command, length)


def inet_ntoa(packed: bytes, /) -> str:
    if len(packed) != 4:
        raise OSError("packed IP wrong length passed to inet_ntoa")
    return ".".join(map(str, bytes(packed)))


def look_up(table: dict[Any, Any], key: object) -> Any:
    if key not in table:
        raise refusal(f"the entry {key!r}", "a handler knows only the usual services and protocols")
    return table[key]


WORKING: dict[str, dict[str, Any]] = {
    "errno": {name: 1000 + i for i, name in enumerate(LINUX_ERRORS)},
    "os": {
        **dict.fromkeys(("getuid", "geteuid", "getgid", "getegid"), lambda: USER),
        **dict.fromkeys(("getresuid", "getresgid"), lambda: (USER, USER, USER)),
        **dict.fromkeys(("getppid", "getpgrp"), lambda: 1),
        **dict.fromkeys(("get_terminal_size", "getlogin", "ttyname"), no_terminal),
        "getgroups": lambda: [USER],
        "getpriority": lambda which, who: 0,
        "sched_getaffinity": lambda pid: {0},
        "getrandom": lambda size, flags=0: os.urandom(size),
        "chown": chown,
        "fchown": chown,
        "lchown": lambda path, uid, gid: chown(path, uid, gid, follow_symlinks=False),
        "kill": kill,
        "lockf": lockf,
        "readv": lambda fd, buffers: fill(buffers, lambda size: os.read(fd, size)),
        "preadv": lambda fd, buffers, offset: fill(buffers, lambda size: os.pread(fd, size, offset)),
        "writev": lambda fd, buffers: os.write(fd, b"".join(buffers)),
        "pwritev": lambda fd, buffers, offset: os.pwrite(fd, b"".join(buffers), offset),
        "major": lambda device: device >> 8 & 0xFFF,
        "minor": lambda device: device & 0xFF | device >> 12 & 0xFFF00,
        "makedev": lambda major, minor: major << 8 | minor & 0xFF | minor >> 8 << 20,
        "O_FSYNC": os.O_SYNC, "O_NDELAY": os.O_NONBLOCK, "O_LARGEFILE": 0, "O_NOATIME": 0,
        "GRND_NONBLOCK": 1, "GRND_RANDOM": 2, "PRIO_PGRP": 1, "PRIO_PROCESS": 0, "PRIO_USER": 2, "TMP_MAX": 238328,
    },
    "select": {"PIPE_BUF": 4096},
    "signal": {
        "alarm": alarm,
        "setitimer": setitimer,
        "getitimer": lambda which: (0.0, 0.0),
        "valid_signals": lambda: set(__import__("signal").Signals),
        "ITIMER_REAL": 0, "ITIMER_VIRTUAL": 1, "ITIMER_PROF": 2, "SIG_BLOCK": 0, "SIG_UNBLOCK": 1, "SIG_SETMASK": 2,
        "SIGCLD": 17,
    },
    "socket": {
        "inet_ntoa": inet_ntoa,
        "getprotobyname": lambda name: look_up(PROTOCOLS, name),
        "getservbyname": lambda name, protocol=None: look_up(SERVICES, name),
        "getservbyport": lambda port, protocol=None: look_up(dict(zip(SERVICES.values(), SERVICES, strict=True)), port),
        "IPPROTO_AH": 51, "IPPROTO_DSTOPTS": 60, "IPPROTO_EGP": 8, "IPPROTO_ESP": 50, "IPPROTO_FRAGMENT": 44,
        "IPPROTO_GRE": 47, "IPPROTO_HOPOPTS": 0, "IPPROTO_ICMPV6": 58, "IPPROTO_IDP": 22, "IPPROTO_IGMP": 2,
        "IPPROTO_IPIP": 4, "IPPROTO_MPTCP": 262, "IPPROTO_NONE": 59, "IPPROTO_PIM": 103, "IPPROTO_PUP": 12,
        "IPPROTO_ROUTING": 43, "IPPROTO_RSVP": 46, "IPPROTO_SCTP": 132, "IPPROTO_TP": 29, "IPPROTO_UDPLITE": 136,
        "SO_ACCEPTCONN": 30, "SO_BINDTODEVICE": 25, "SO_BINDTOIFINDEX": 62, "SO_BROADCAST": 6, "SO_DEBUG": 1,
        "SO_DOMAIN": 39, "SO_DONTROUTE": 5, "SO_INCOMING_CPU": 49, "SO_MARK": 36, "SO_OOBINLINE": 10, "SO_PASSCRED": 16,
        "SO_PASSSEC": 34, "SO_PEERCRED": 17, "SO_PEERSEC": 31, "SO_PRIORITY": 12, "SO_PROTOCOL": 38, "SO_RCVLOWAT": 18,
        "SO_REUSEPORT": 15, "SO_SNDLOWAT": 19, "MSG_MORE": 32768, "MSG_NOSIGNAL": 16384, "EAI_OVERFLOW": -12,
    },
    # Threads take turns, so they share the process's clock.
    "time": {"thread_time": time.process_time, "thread_time_ns": time.process_time_ns,
             "CLOCK_BOOTTIME": time.CLOCK_MONOTONIC, "CLOCK_MONOTONIC_RAW": time.CLOCK_MONOTONIC},
}


@cache
def refused(owner: str, name: str) -> Any:
    """Returns the stand-in for a name whose use is a refusal, or None."""
    for why, owners in REFUSED.items():
        if name in owners.get(owner, "").split():
            if name.islower():
                return refusing(f"{owner}.{name}", why)
            import _absent
            return _absent.member(owner, name, why)
    return None


def expects_absence(frame: FrameType) -> bool:
    """Reports whether code uses a name inside a `try` that seems to test whether the name exists."""
    code = frame.f_code
    is_test = code.co_name == "<module>" or not {"AttributeError", "ImportError"}.isdisjoint(code.co_names)
    return is_test and _refusals.is_in_try(frame)


def find(owner: str, name: str, frame: FrameType, is_written_out: bool) -> Any:
    """Returns what the code in a frame gets for a name, or None if the name must look absent."""
    if name in WORKING.get(owner, ()):
        return WORKING[owner][name]
    stand_in = refused(owner, name)
    if stand_in is None:
        return None
    is_hidden = expects_absence(frame) if is_written_out else name in SWITCHES or name.isupper()
    return None if is_hidden else stand_in
