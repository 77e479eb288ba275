//! wasi:clocks.

use crate::canon::Out;
use crate::host;
use crate::poll::Pollable;
use crate::table::{self, Handle};

const WALL: u32 = 0;
pub const MONOTONIC: u32 = 1;
pub const SECOND: u64 = 1_000_000_000;

/// Seconds and nanoseconds.
pub type Datetime = (u64, u32);

pub fn datetime(nanoseconds: u64) -> Datetime {
    (nanoseconds / SECOND, (nanoseconds % SECOND) as u32)
}

fn read(clock: u32) -> u64 {
    let mut time = 0;
    // SAFETY: the host writes one number.
    host::must("clock_time_get", unsafe { host::clock_time_get(clock, 0, &mut time) });
    time
}

fn resolution(clock: u32) -> u64 {
    let mut resolution = 0;
    // SAFETY: the host writes one number.
    host::must("clock_res_get", unsafe { host::clock_res_get(clock, &mut resolution) });
    resolution
}

pub fn now() -> u64 {
    read(MONOTONIC)
}

pub fn unix_seconds() -> u64 {
    read(WALL) / SECOND
}

/// Returns the time of the monotonic clock after a duration.
pub fn after(duration: u64) -> u64 {
    now().saturating_add(duration)
}

/// Returns the earlier of two times. None means never.
pub fn earlier(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    a.into_iter().chain(b).min()
}

#[export_name = "wasi:clocks/monotonic-clock#now"]
extern "C" fn monotonic_now() -> u64 {
    now()
}

#[export_name = "wasi:clocks/monotonic-clock#resolution"]
extern "C" fn monotonic_resolution() -> u64 {
    resolution(MONOTONIC)
}

#[export_name = "wasi:clocks/monotonic-clock#subscribe-instant"]
extern "C" fn subscribe_instant(time: u64) -> Handle {
    table::add(Pollable::Timer(time))
}

#[export_name = "wasi:clocks/monotonic-clock#subscribe-duration"]
extern "C" fn subscribe_duration(duration: u64) -> Handle {
    table::add(Pollable::Timer(if duration == 0 { 0 } else { after(duration) }))
}

#[export_name = "wasi:clocks/wall-clock#now"]
extern "C" fn wall_now(out: Out<Datetime>) {
    out.put(datetime(read(WALL)));
}

#[export_name = "wasi:clocks/wall-clock#resolution"]
extern "C" fn wall_resolution(out: Out<Datetime>) {
    out.put(datetime(resolution(WALL)));
}

/// A handler's zone is UTC on every host.
#[export_name = "wasi:clocks/timezone#display"]
extern "C" fn display(_seconds: u64, _nanoseconds: u32, out: Out<(u32, &[u8], bool)>) {
    out.put((0, b"UTC", false));
}

#[export_name = "wasi:clocks/timezone#utc-offset"]
extern "C" fn utc_offset(_seconds: u64, _nanoseconds: u32) -> i32 {
    0
}
