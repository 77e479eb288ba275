//! The SDK for handlers in Zig. It is one file without dependencies, for Zig 0.11 to 0.14. Copy it into your project.
//!
//! A handler is a function that gets a message and returns `!void`:
//!
//!     const guesthand = @import("guesthand.zig");
//!     pub const panic = guesthand.panic; // the text of a panic becomes the error text
//!
//!     export fn handle() i64 {
//!         return guesthand.run(onMessage);
//!     }
//!
//!     fn onMessage(m: *guesthand.Message) !void {
//!         const order = try m.decodeInt(u32); // not a number: permanent
//!         charge(order) catch |e| switch (e) {
//!             error.Busy => return m.retryAfter("the bank is busy", 30_000),
//!             else => return m.wrap(e, "charge"), // a retry, unless the error is marked
//!         };
//!         try m.write("charged");
//!     }
//!
//! This is a native module. Build it with
//!
//!     zig build-exe -fno-entry -rdynamic -O ReleaseSafe -target wasm32-freestanding handler.zig -femit-bin=handler.wasm
//!
//! (in Zig 0.11, write `build-lib -dynamic` instead of `build-exe -fno-entry`). A command is a program. Build it with
//! `zig build-exe -O ReleaseSafe -target wasm32-wasi`:
//!
//!     pub fn main() void {
//!         guesthand.runCommand(onMessage);
//!     }
//!
//! # Outcomes
//!
//! If the handler returns an error, the host retries the message with the backoff of its retry policy. To choose
//! another outcome, return the result of m.permanent, m.reject, m.retryAfter, m.delay or m.pause. They store a text and
//! a delay, and return an error of `Marked`, which you can pass on with `try`. `wrap` adds words before the text. To
//! replace the mark and keep the text, mark the error again with "" as text. The text of an unmarked error is its
//! name, unless you set one with `wrap` or `fail`.
//!
//! Texts are cut at 1 KiB. Times are in milliseconds. fetch, send and the kv functions fail with error.NotGranted
//! unless the host's configuration allows them for this handler.

const std = @import("std");

/// Passes the current message to onMessage and returns the outcome. Call it in the exported function
/// `handle`.
pub fn run(onMessage: anytype) i64 {
    var m = Message{};
    const o = finish(&m, onMessage);
    return @as(i64, @bitCast(o.delay_ms << 8)) | o.code;
}

/// Passes the current message to onMessage and exits with the outcome. An exit code holds only whole
/// seconds, so delays are rounded up. A delay of more than 194 days becomes a retry.
pub fn runCommand(onMessage: anytype) noreturn {
    var m = Message{};
    const o = finish(&m, onMessage);
    const seconds = (o.delay_ms + 999) / 1000;
    if (seconds >= 1 << 24) {
        m.before("the delay does not fit a command's exit code", error.Delay);
        writeError(m.text.slice());
        host.proc_exit(1);
    }
    host.proc_exit(@as(u32, @intCast(seconds)) << 8 | o.code);
}

const Outcome = struct { code: u8, delay_ms: u64 = 0 };

fn finish(m: *Message, onMessage: anytype) Outcome {
    onMessage(m) catch |e| {
        if (m.text.len == 0 and code(e) == null) m.text.add(@errorName(e));
        if (m.text.len > 0) writeError(m.text.slice());
        return .{ .code = code(e) orelse 1, .delay_ms = if (hasDelay(e)) m.delay_ms else 0 };
    };
    return .{ .code = 0 };
}

/// Errors that stand for an outcome. The functions of Message with the same names create them.
pub const Marked = error{ Retry, RetryAfter, Delay, Permanent, Reject, Pause };

fn code(e: anyerror) ?u8 {
    return switch (e) {
        error.Retry => 1,
        error.RetryAfter => 10,
        error.Delay => 11,
        error.Permanent => 12,
        error.Reject => 13,
        error.Pause => 14,
        else => null,
    };
}

fn hasDelay(e: anyerror) bool {
    return e == error.RetryAfter or e == error.Delay or e == error.Pause;
}

/// Returns the text for an error: the name of its outcome, the text of a host error, or the name of the
/// error.
pub fn errorText(e: anyerror) []const u8 {
    return switch (e) {
        error.Retry => "retry",
        error.RetryAfter => "retry-after",
        error.Delay => "delay",
        error.Permanent => "permanent",
        error.Reject => "reject",
        error.Pause => "pause",
        error.Absent => "absent",
        error.NotGranted => "not granted",
        error.TooLarge => "too large",
        error.Unavailable => "not available",
        error.Malformed => "malformed",
        error.TimedOut => "timed out",
        else => @errorName(e),
    };
}

/// The errors of host calls. TooLarge can also mean over a quota, and Unavailable is an I/O error.
pub const HostError = error{ Absent, NotGranted, TooLarge, Unavailable, Malformed, TimedOut, Unknown };

fn answered(n: i32) HostError!usize {
    return switch (n) {
        -1 => error.Absent,
        -2 => error.NotGranted,
        -3 => error.TooLarge,
        -4 => error.Unavailable,
        -5 => error.Malformed,
        -6 => error.TimedOut,
        else => if (n < 0) error.Unknown else @as(usize, @intCast(n)),
    };
}

fn writeError(text: []const u8) void {
    _ = host.error_write(text.ptr, text.len); // the host cuts a text that is too long
}

/// Ends the run as a retry with the text of the panic. Export it as `panic` from the root file.
pub fn panic(message: []const u8, _: ?*std.builtin.StackTrace, _: ?usize) noreturn {
    writeError(message);
    @trap();
}

/// Like @panic, but the error text also names the function, file and line: `guesthand.panicAt(@src(), "no price")`.
pub fn panicAt(src: std.builtin.SourceLocation, message: []const u8) noreturn {
    var buf: [12]u8 = undefined;
    const line = std.fmt.bufPrint(&buf, ":{d})", .{src.line}) catch unreachable;
    var text = Text(1024){};
    for ([_][]const u8{ message, " at ", src.fn_name, " (", std.fs.path.basename(src.file), line }) |part| text.add(part);
    panic(text.slice(), null, null);
}

/// A buffer for text. Text that does not fit is cut.
fn Text(comptime size: usize) type {
    return struct {
        bytes: [size]u8 = undefined,
        len: usize = 0,
        cut: bool = false,

        fn add(t: *@This(), s: []const u8) void {
            const n = @min(s.len, size - t.len);
            @memcpy(t.bytes[t.len..][0..n], s[0..n]);
            t.len += n;
            t.cut = t.cut or n < s.len;
        }

        fn slice(t: *const @This()) []const u8 {
            return t.bytes[0..t.len];
        }
    };
}

/// The current message. Its methods read the values from the host.
pub const Message = struct {
    text: Text(1024) = .{},
    delay_ms: u64 = 0,

    /// An ordinary failure, which the host retries after the policy's backoff.
    pub fn retry(m: *Message, text: []const u8) Marked {
        return m.mark(error.Retry, text, 0);
    }
    /// A failure that the host retries after ms instead of the policy's backoff. 0 means the backoff.
    pub fn retryAfter(m: *Message, text: []const u8, ms: u64) Marked {
        return m.mark(error.RetryAfter, text, ms);
    }
    /// Asks the host to run the message again after ms, which is at least 1 s. This does not count as a
    /// failure.
    pub fn delay(m: *Message, text: []const u8, ms: u64) Marked {
        return m.mark(error.Delay, text, ms);
    }
    /// A failure that a retry cannot fix. The message becomes a dead letter.
    pub fn permanent(m: *Message, text: []const u8) Marked {
        return m.mark(error.Permanent, text, 0);
    }
    /// Leaves the message to the broker's own policy for rejected messages.
    pub fn reject(m: *Message, text: []const u8) Marked {
        return m.mark(error.Reject, text, 0);
    }
    /// Like delay, and this host also starts no other message of this job for ms.
    pub fn pause(m: *Message, text: []const u8, ms: u64) Marked {
        return m.mark(error.Pause, text, ms);
    }

    /// Stores the outcome. If text is "", the previous text stays.
    fn mark(m: *Message, e: Marked, text: []const u8, ms: u64) Marked {
        if (text.len > 0) m.fail(text);
        m.delay_ms = @min(ms, 1 << 54);
        return e;
    }

    /// Sets the text of an unmarked error. Otherwise, its name is the text.
    pub fn fail(m: *Message, text: []const u8) void {
        m.text = .{};
        m.text.add(text);
    }

    /// Drops the text of an error that you have handled yourself.
    pub fn forget(m: *Message) void {
        m.text = .{};
    }

    /// Adds "context: " before the text of an error, and returns the error.
    pub fn wrap(m: *Message, e: anytype, context: []const u8) @TypeOf(e) {
        m.before(context, e);
        return e;
    }

    fn before(m: *Message, context: []const u8, e: anyerror) void {
        const inner = m.text;
        m.fail(context);
        m.text.add(": ");
        m.text.add(if (inner.len > 0) inner.slice() else errorText(e));
    }

    /// The size of the payload in bytes.
    pub fn payloadSize(_: *Message) usize {
        return @intCast(host.payload_size());
    }

    /// Reads the payload into buf, as much of it as fits.
    pub fn payload(_: *Message, buf: []u8) []u8 {
        return buf[0..@intCast(host.payload_read(buf.ptr, buf.len, 0))];
    }

    /// Parses the payload as a decimal number. It skips a byte order mark. An error is permanent.
    pub fn decodeInt(m: *Message, comptime T: type) Marked!T {
        var buf: [48]u8 = undefined;
        if (m.payloadSize() <= buf.len) {
            var text = m.payload(&buf);
            if (std.mem.startsWith(u8, text, "\xEF\xBB\xBF")) text = text[3..];
            if (std.fmt.parseInt(T, text, 10)) |n| return n else |_| {}
        }
        return m.permanent("decode the payload: no decimal number");
    }

    /// Makes the error of decoding the payload permanent: `std.json.parseFromSlice(...) catch |e| return
    /// m.undecodable(e)`.
    pub fn undecodable(m: *Message, e: anyerror) Marked {
        m.fail("decode the payload: ");
        m.text.add(errorText(e));
        return m.permanent("");
    }

    /// Appends to the result, which the host uses if the run succeeds.
    pub fn write(m: *Message, bytes: []const u8) HostError!void {
        _ = answered(host.result_write(bytes.ptr, bytes.len)) catch |e| return m.wrap(e, "write the result");
    }

    /// The id of the message. It is the same in every run. If buf is too short for a text, the text is cut.
    /// If the value is absent, an optional result is null.
    pub fn id(_: *Message, buf: []u8) []u8 {
        return attribute("id", buf) orelse buf[0..0];
    }
    /// The name of the job.
    pub fn job(_: *Message, buf: []u8) []u8 {
        return attribute("job", buf) orelse buf[0..0];
    }
    /// The queue of the message.
    pub fn queue(_: *Message, buf: []u8) []u8 {
        return attribute("queue", buf) orelse buf[0..0];
    }
    /// The NATS subject or routing key of the message, or else the job that it names.
    pub fn subject(_: *Message, buf: []u8) []u8 {
        return attribute("subject", buf) orelse buf[0..0];
    }
    /// The names of the message's headers, one per line.
    pub fn headers(_: *Message, buf: []u8) []u8 {
        return attribute("headers", buf) orelse buf[0..0];
    }
    /// The first value of a header. Upper and lower case compare as equal.
    pub fn header(_: *Message, name: []const u8, buf: []u8) ?[]u8 {
        return named("header.", name, buf);
    }
    /// The W3C trace context of the message.
    pub fn traceparent(_: *Message, buf: []u8) ?[]u8 {
        return attribute("traceparent", buf);
    }

    /// The number of this run, starting at 1. The next four functions return how many earlier runs ended in
    /// which way.
    pub fn attempt(_: *Message) u32 {
        return @truncate(number("attempt"));
    }
    pub fn failures(_: *Message) u32 {
        return @truncate(number("failures"));
    }
    pub fn delays(_: *Message) u32 {
        return @truncate(number("delays"));
    }
    pub fn stalls(_: *Message) u32 {
        return @truncate(number("stalls"));
    }
    pub fn interruptions(_: *Message) u32 {
        return @truncate(number("interruptions"));
    }
    /// The most failures that the message may have, or 0 if there is no limit.
    pub fn maxAttempts(_: *Message) u32 {
        return @truncate(number("max_attempts"));
    }
    /// The time when the message was sent, in Unix ms, or 0 if it is unknown.
    pub fn enqueuedAt(_: *Message) u64 {
        return number("enqueued_at");
    }
    /// The time when the host will stop this run, in Unix ms. See remaining().
    pub fn deadline(_: *Message) u64 {
        return number("deadline");
    }

    /// Reads what setState has stored in this run or an earlier one into buf, as much of it as fits. 4096
    /// bytes are always enough.
    pub fn state(_: *Message, buf: []u8) []u8 {
        const n: usize = @intCast(host.state_read(buf.ptr, buf.len));
        return buf[0..@min(n, buf.len)];
    }

    /// Stores up to 4 KiB for the next run of this message, which may be on another host. The host keeps
    /// the state if the handler returns a retry, retry-after, delay or pause.
    pub fn setState(m: *Message, bytes: []const u8) HostError!void {
        _ = answered(host.state_write(bytes.ptr, bytes.len)) catch |e| return m.wrap(e, "write the state");
    }
};

/// A value from the handler's configuration.
pub fn config(name: []const u8, buf: []u8) ?[]u8 {
    return named("config.", name, buf);
}

/// A secret from the handler's configuration.
pub fn secret(name: []const u8, buf: []u8) ?[]u8 {
    return named("secret.", name, buf);
}

/// A custom section of this module.
pub fn section(name: []const u8, buf: []u8) ?[]u8 {
    return named("section.", name, buf);
}

/// An attribute by its name in the ABI. If buf is too short, it is cut.
pub fn attribute(name: []const u8, buf: []u8) ?[]u8 {
    const n = answered(host.attribute_read(name.ptr, name.len, buf.ptr, buf.len)) catch return null;
    return buf[0..@min(n, buf.len)];
}

fn named(comptime kind: []const u8, name: []const u8, buf: []u8) ?[]u8 {
    var key = Text(512){};
    key.add(kind);
    key.add(name);
    return if (key.cut) null else attribute(key.slice(), buf);
}

fn number(name: []const u8) u64 {
    var buf: [24]u8 = undefined;
    const digits = attribute(name, &buf) orelse return 0;
    return std.fmt.parseInt(u64, digits, 10) catch 0;
}

/// The time until the run's deadline. If the host is stopping, it is the time until the end of its drain.
/// At 0 or less, the handler should return at once.
pub fn remaining() i64 {
    return host.remaining();
}

/// The severity of a log line, with the values of Go's log/slog.
pub const Level = enum(i32) { debug = -4, info = 0, warn = 4, err = 8 };

/// Writes a line to the host's log.
pub fn log(level: Level, text: []const u8) void {
    host.log_write(@intFromEnum(level), text.ptr, text.len);
}

/// A header of a request, a response or a message.
pub const Header = struct { name: []const u8, value: []const u8 };

/// The head of a request or message: a first line and `Name: value` lines, together up to 2 KiB.
const Head = struct {
    text: Text(2048) = .{},
    broken: bool = false,

    /// Refuses line breaks, because they could add other headers.
    fn add(h: *Head, s: []const u8) void {
        h.broken = h.broken or std.mem.indexOfAny(u8, s, "\r\n") != null;
        h.text.add(s);
    }

    fn line(h: *Head, name: []const u8, value: []const u8) void {
        h.broken = h.broken or std.mem.indexOfScalar(u8, name, ':') != null; // the value would begin at this colon
        h.text.add("\n");
        h.add(name);
        h.text.add(": ");
        h.add(value);
    }

    fn done(h: *const Head) HostError![]const u8 {
        if (h.broken) return error.Malformed;
        if (h.text.cut) return error.TooLarge;
        return h.text.slice();
    }
};

/// An HTTP request.
pub const Request = struct {
    method: []const u8 = "GET",
    url: []const u8,
    headers: []const Header = &.{},
    body: []const u8 = "",

    fn failed(r: Request, m: *Message, e: HostError) HostError {
        m.fail(r.method);
        m.text.add(" ");
        m.text.add(r.url);
        m.text.add(": ");
        m.text.add(errorText(e));
        return e;
    }
};

/// Sends an HTTP request and returns the response, whatever its status is. It returns an error only if
/// there was no response. Response.check turns a status into an error.
pub fn fetch(m: *Message, r: Request) HostError!Response {
    latest_response +%= 1;
    const status = passRequest(r, host.http_send) catch |e| return r.failed(m, e);
    return .{ .status = @truncate(status), .number = latest_response };
}

/// Starts an HTTP request and returns at once, so that several can run at the same time:
///
///     const a = try startFetch(m, first);
///     const b = try startFetch(m, second);
///     const page = try a.wait(m); // read it before you wait for b
pub fn startFetch(m: *Message, r: Request) HostError!Fetch {
    const id = passRequest(r, host.http_start) catch |e| return r.failed(m, e);
    return .{ .request = r, .id = @intCast(id) };
}

/// A request that was started. The host cancels it if the handler returns before it has waited.
pub const Fetch = struct {
    request: Request,
    id: i32,

    /// Waits for the response, with the same result as fetch.
    pub fn wait(f: Fetch, m: *Message) HostError!Response {
        latest_response +%= 1;
        const status = answered(host.http_wait(f.id)) catch |e| return f.request.failed(m, e);
        return .{ .status = @truncate(status), .number = latest_response };
    }
};

fn passRequest(r: Request, comptime start: anytype) HostError!usize {
    var h = Head{};
    h.add(r.method);
    h.text.add(" ");
    h.add(r.url);
    for (r.headers) |line| h.line(line.name, line.value);
    const head = try h.done();
    return answered(start(head.ptr, head.len, r.body.ptr, r.body.len));
}

/// The number of the response that the host has.
var latest_response: u32 = 0;

/// An HTTP response. The host keeps only the latest response, so read what you need before the next
/// fetch or wait. Reading it later panics.
pub const Response = struct {
    status: u16,
    number: u32 = 0,

    fn assertLatest(r: Response) void {
        if (r.number != latest_response) @panic("read a response before the next fetch or wait");
    }

    /// The value of a header. If buf is too short, it is cut.
    pub fn header(r: Response, name: []const u8, buf: []u8) ?[]u8 {
        r.assertLatest();
        const n = answered(host.http_header_read(name.ptr, name.len, buf.ptr, buf.len)) catch return null;
        return buf[0..@min(n, buf.len)];
    }

    /// The size of the body in bytes.
    pub fn bodySize(r: Response) usize {
        r.assertLatest();
        return answered(host.http_body_size()) catch 0;
    }

    /// Reads the body into buf, as much of it as fits.
    pub fn body(r: Response, buf: []u8) []u8 {
        r.assertLatest();
        return buf[0 .. answered(host.http_body_read(buf.ptr, buf.len, 0)) catch 0];
    }

    /// Does nothing if the status is below 400. For 429 and 503 with a Retry-After header, it returns a
    /// retryAfter. For other statuses it returns error.Status, which is an ordinary failure. So `try
    /// response.check(m)` is usually enough.
    pub fn check(r: Response, m: *Message) (Marked || error{Status})!void {
        if (r.status < 400) return;
        var buf: [48]u8 = undefined;
        m.fail(std.fmt.bufPrint(&buf, "the server answered {d}", .{r.status}) catch unreachable);
        if (r.status == 429 or r.status == 503) {
            // The host converts this header to whole seconds.
            var digits: [24]u8 = undefined;
            if (r.header("Retry-After", &digits)) |seconds|
                return m.retryAfter("", 1000 * (std.fmt.parseInt(u32, seconds, 10) catch 0));
        }
        return error.Status;
    }
};

/// Converts a Retry-After value to ms, at most a year. The value is seconds, or a date, which counts from `date`.
/// Returns 0 for other text. Response.check does not need it: the host converts that header.
pub fn parseRetryAfter(value: []const u8, date: []const u8) u64 {
    const year = 365 * 24 * 3600;
    const seconds = parseSeconds(value) orelse
        (httpDate(value) orelse return 0) -| (httpDate(date) orelse return 0);
    return 1000 * @as(u64, @min(year, seconds));
}

fn parseSeconds(value: []const u8) ?u64 {
    if (value.len == 0) return null;
    var n: u64 = 0;
    for (value) |c| {
        if (!std.ascii.isDigit(c)) return null;
        n = @as(u64, @min(n, 1 << 40)) * 10 + (c - '0');
    }
    return n;
}

/// Converts a date like "Sun, 06 Nov 1994 08:49:37 GMT" to Unix seconds.
fn httpDate(s: []const u8) ?u64 {
    if (s.len != 29 or s[16] != ' ' or s[19] != ':' or s[22] != ':') return null;
    const at = std.mem.indexOf(u8, "JanFebMarAprMayJunJulAugSepOctNovDec", s[8..11]) orelse return null;
    if (at % 3 != 0) return null;
    const month: u64 = at / 3;
    const day = parseSeconds(s[5..7]) orelse return null;
    const hour = parseSeconds(s[17..19]) orelse return null;
    const minute = parseSeconds(s[20..22]) orelse return null;
    const second = parseSeconds(s[23..25]) orelse return null;
    // Count the days since 1970. Years begin in March here, so that a leap day is the last day.
    const year = (parseSeconds(s[12..16]) orelse return null) -| @intFromBool(month < 2);
    const days = (365 * year + year / 4 - year / 100 + year / 400 + (153 * ((month + 10) % 12) + 2) / 5 + day) -| 719469;
    return ((days * 24 + hour) * 60 + minute) * 60 + second;
}

/// Reads the value of a key into buf. The error is error.Absent if the key does not exist, and
/// error.TooLarge if the value does not fit. A key has up to 256 bytes. Each handler has its own keys,
/// which all hosts share.
pub fn kvGet(key: []const u8, buf: []u8) HostError![]u8 {
    const n = try answered(host.kv_get(key.ptr, key.len, buf.ptr, buf.len));
    return if (n <= buf.len) buf[0..n] else error.TooLarge;
}

/// Stores a value for ttl ms, or without a limit if ttl is 0.
pub fn kvPut(key: []const u8, value: []const u8, ttl: u63) HostError!void {
    _ = try answered(host.kv_put(key.ptr, key.len, value.ptr, value.len, ttl));
}

/// Stores a value if the key does not exist, and returns whether it did. If several runs try this at the
/// same time, on any hosts, only one of them gets true.
pub fn kvCreate(key: []const u8, value: []const u8, ttl: u63) HostError!bool {
    return try answered(host.kv_create(key.ptr, key.len, value.ptr, value.len, ttl)) == 0;
}

/// Deletes a key. The error is error.Absent if the key does not exist.
pub fn kvDelete(key: []const u8) HostError!void {
    _ = try answered(host.kv_delete(key.ptr, key.len));
}

/// Waits until `guesthand signal` or the API sends the signal with this name, and reads its payload into buf.
/// The error is error.TimedOut after timeout ms, and error.TooLarge if the payload does not fit. The handler
/// must be durable, and needs no worker while it waits.
pub fn awaitSignal(name: []const u8, timeout: u63, buf: []u8) HostError![]u8 {
    const n = try answered(host.signal_await(name.ptr, name.len, buf.ptr, buf.len, timeout));
    return if (n <= buf.len) buf[0..n] else error.TooLarge;
}

/// A message that the host sends if the run succeeds.
pub const Outgoing = struct {
    queue: []const u8,
    job: []const u8,
    payload: []const u8 = "",
    /// The broker drops a second message with the same key.
    key: []const u8 = "",
    /// The time before the first run.
    delay_ms: u64 = 0,
    headers: []const Header = &.{},
};

/// Passes a message to the host. If this run succeeds, the host sends the message before it acknowledges
/// the current one. If the run fails, the message is dropped.
pub fn send(o: Outgoing) HostError!void {
    var h = Head{};
    h.add(o.queue);
    h.text.add(" ");
    h.add(o.job);
    if (o.key.len > 0) h.line("Key", o.key);
    if (o.delay_ms > 0) {
        var buf: [24]u8 = undefined;
        h.line("Delay", std.fmt.bufPrint(&buf, "{d}ms", .{o.delay_ms}) catch unreachable);
    }
    for (o.headers) |line| h.line(line.name, line.value);
    const head = try h.done();
    _ = try answered(host.message_send(head.ptr, head.len, o.payload.ptr, o.payload.len));
}

/// A call of any capability that the host has. abi/ABI.md lists the names, and says what the other fields mean for
/// each.
pub const Call = struct {
    name: []const u8,
    target: []const u8 = "",
    body: []const u8 = "",
    ms: u63 = 0,
};

/// Makes a call, and reads its answer into buf. If that does not fit, the call has been made, and the error is
/// error.TooLarge.
pub fn call(c: Call, buf: []u8) HostError![]u8 {
    return (try startCall(c)).wait(buf);
}

/// Starts a call and returns at once, so that several can run at the same time.
pub fn startCall(c: Call) HostError!PendingCall {
    const id = try answered(host.call_start(c.name.ptr, c.name.len, c.target.ptr, c.target.len, c.body.ptr, c.body.len, c.ms));
    return .{ .id = @intCast(id) };
}

/// A call that was started.
pub const PendingCall = struct {
    id: i32,

    /// Waits for the answer, with the same result as call. If it does not fit, you can wait again with a larger buffer,
    /// until you wait for another call.
    pub fn wait(p: PendingCall, buf: []u8) HostError![]u8 {
        const n = try answered(host.call_wait(p.id, buf.ptr, buf.len));
        return if (n <= buf.len) buf[0..n] else error.TooLarge;
    }
};

const host = struct {
    extern "guesthand_v1" fn payload_size() i32;
    extern "guesthand_v1" fn payload_read(dst: [*]u8, len: usize, offset: usize) i32;
    extern "guesthand_v1" fn attribute_read(name: [*]const u8, name_len: usize, dst: [*]u8, len: usize) i32;
    extern "guesthand_v1" fn result_write(ptr: [*]const u8, len: usize) i32;
    extern "guesthand_v1" fn error_write(ptr: [*]const u8, len: usize) i32;
    extern "guesthand_v1" fn log_write(level: i32, ptr: [*]const u8, len: usize) void;
    extern "guesthand_v1" fn remaining() i64;
    extern "guesthand_v1" fn state_read(dst: [*]u8, len: usize) i32;
    extern "guesthand_v1" fn state_write(ptr: [*]const u8, len: usize) i32;
    extern "guesthand_v1" fn http_send(head: [*]const u8, head_len: usize, body: [*]const u8, body_len: usize) i32;
    extern "guesthand_v1" fn http_start(head: [*]const u8, head_len: usize, body: [*]const u8, body_len: usize) i32;
    extern "guesthand_v1" fn http_wait(id: i32) i32;
    extern "guesthand_v1" fn http_header_read(name: [*]const u8, name_len: usize, dst: [*]u8, len: usize) i32;
    extern "guesthand_v1" fn http_body_size() i32;
    extern "guesthand_v1" fn http_body_read(dst: [*]u8, len: usize, offset: usize) i32;
    extern "guesthand_v1" fn kv_get(key: [*]const u8, key_len: usize, dst: [*]u8, len: usize) i32;
    extern "guesthand_v1" fn kv_put(key: [*]const u8, key_len: usize, val: [*]const u8, val_len: usize, ttl_ms: i64) i32;
    extern "guesthand_v1" fn kv_create(key: [*]const u8, key_len: usize, val: [*]const u8, val_len: usize, ttl_ms: i64) i32;
    extern "guesthand_v1" fn kv_delete(key: [*]const u8, key_len: usize) i32;
    extern "guesthand_v1" fn signal_await(name: [*]const u8, name_len: usize, dst: [*]u8, len: usize, timeout_ms: i64) i32;
    extern "guesthand_v1" fn message_send(head: [*]const u8, head_len: usize, body: [*]const u8, body_len: usize) i32;
    extern "guesthand_v1" fn call_start(name: [*]const u8, name_len: usize, target: [*]const u8, target_len: usize, body: [*]const u8, body_len: usize, ms: i64) i32;
    extern "guesthand_v1" fn call_wait(id: i32, dst: [*]u8, len: usize) i32;
    extern "wasi_snapshot_preview1" fn proc_exit(code: u32) noreturn;
};
