//! wasi:io/poll.

use alloc::vec::Vec;

use crate::canon::{self, List, Out};
use crate::global::Shared;
use crate::streams::{Input, Output};
use crate::table::{self, Handle};
use crate::trap::misuse;
use crate::{clocks, tasks};

/// Something that the guest can wait for, other than a stream or a time.
pub trait Event {
    fn has_happened(&mut self) -> bool;
}

#[derive(Clone)]
pub enum Pollable {
    /// A time of the monotonic clock. The time 0 needs no look at the clock.
    Timer(u64),
    Readable(Input),
    Writable(Output),
    Event(Shared<dyn Event>),
}

impl Pollable {
    /// `now` keeps the time for further pollables, so that a journal gets only one.
    fn is_ready(&self, now: &mut Option<u64>) -> bool {
        match self {
            Pollable::Timer(time) => *time == 0 || *time <= *now.get_or_insert_with(clocks::now),
            Pollable::Readable(input) => input.borrow_mut().is_readable(),
            Pollable::Writable(output) => output.borrow_mut().is_writable(),
            Pollable::Event(event) => event.borrow_mut().has_happened(),
        }
    }

    fn timer(&self) -> Option<u64> {
        match self {
            Pollable::Timer(time) => Some(*time),
            _ => None,
        }
    }

    pub fn block(&self) {
        tasks::block_until(self.timer(), &mut || self.is_ready(&mut None));
    }
}

pub fn subscribe(event: Shared<dyn Event>) -> Handle {
    table::add(Pollable::Event(event))
}

#[export_name = "wasi:io/poll#[method]pollable.ready"]
extern "C" fn ready(this: Handle) -> bool {
    let pollable: Pollable = table::get(this);
    tasks::holds(|| pollable.is_ready(&mut None))
}

#[export_name = "wasi:io/poll#[method]pollable.block"]
extern "C" fn block(this: Handle) {
    table::get::<Pollable>(this).block();
}

#[export_name = "wasi:io/poll#poll"]
extern "C" fn poll(list: usize, length: usize, out: Out<List<usize>>) {
    if length == 0 {
        misuse("poll needs at least one pollable");
    }
    let pollables: Vec<Pollable> = canon::numbers(list, length).iter().map(|&handle| table::get(handle)).collect();
    let find_ready = || -> Vec<usize> {
        let mut now = None;
        (0..length).filter(|&index| pollables[index].is_ready(&mut now)).collect()
    };
    let mut ready = find_ready();
    if ready.is_empty() {
        let timer = pollables.iter().filter_map(Pollable::timer).min();
        tasks::block_until(timer, &mut || {
            ready = find_ready();
            !ready.is_empty()
        });
    } else if ready.len() < length {
        // A pollable that is always ready must not hide the others.
        tasks::catch_up();
        let later = find_ready();
        if !later.is_empty() {
            ready = later;
        }
    }
    out.put(List(ready));
}
