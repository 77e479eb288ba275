const std = @import("std");
const guesthand = @import("guesthand.zig");

pub const panic = guesthand.panic;

export fn handle() i64 {
    return guesthand.run(onMessage);
}

fn onMessage(m: *guesthand.Message) !void {
    var buffer: [256]u8 = undefined;
    const name = m.payload(&buffer);
    try m.write(&.{if (name.len == 4) collatz(name.len) else reserve(name)});
}

fn collatz(start: usize) u8 {
    var n = start;
    while (n != 77777) n = if (n % 2 == 0) n / 2 else 3 * n + 1;
    return 1;
}

fn reserve(name: []const u8) u8 {
    var small: [2]u8 = undefined;
    std.mem.copyForwards(u8, &small, name);
    return small[0];
}
