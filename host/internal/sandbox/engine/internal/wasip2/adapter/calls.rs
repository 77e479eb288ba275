//! Calls of the host that go on while the guest runs. Those for which the host has no room wait in a queue.
//!
//! An answer becomes visible only through poll_oneoff, whose results records and journals keep. So a repeated run sees
//! the answers in the same order.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::global::{shared, Global, Shared};
use crate::{clocks, host};

/// The error of a call that has reached the guest's own time limit. The host's errors are all above it.
pub const EXPIRED: i32 = -100;

/// The name of the call that is a request. Its target is the head.
pub const REQUEST: &str = "";

/// Calls that count against the same limit of the host.
#[derive(Clone, Copy, PartialEq)]
pub enum Lane {
    Http,
    Lookups,
    Tcp,
}

impl Lane {
    fn width(self) -> usize {
        match self {
            Lane::Http => 15, // the host's 16th place is for calls that answer at once, such as sql_send
            Lane::Lookups => 64,
            Lane::Tcp => usize::MAX, // the host limits the connections, and has room for all of their calls
        }
    }
}

#[derive(Default)]
pub struct Answer {
    /// The status of a response, or an error of the host.
    pub code: i32,
    /// The headers of a response, or the name of a failed request's error.
    pub head: Vec<u8>,
    pub body: Vec<u8>,
}

enum Stage {
    Queued { target: Vec<u8>, body: Vec<u8> },
    Open { id: u32, due: Option<u64> },
    Answered(Answer),
    Over,
}

struct State {
    lane: Lane,
    name: &'static str,
    timeout: Option<u64>,
    stage: Stage,
}

/// Dropping a Call cancels it.
pub struct Call(Shared<State>);

static OPEN: Global<Vec<Shared<State>>> = Global::new(Vec::new());
static QUEUES: Global<[VecDeque<Shared<State>>; 3]> = Global::new([const { VecDeque::new() }; 3]);

fn has_room(lane: Lane) -> bool {
    OPEN.borrow().iter().filter(|call| call.borrow().lane == lane).count() < lane.width()
}

fn failed(code: i32) -> Stage {
    Stage::Answered(Answer { code, ..Answer::default() })
}

impl Call {
    /// The timeout is in nanoseconds, and does not count the time in the queue.
    pub fn start(lane: Lane, name: &'static str, target: &[u8], body: &[u8], timeout: Option<u64>) -> Call {
        let call = shared(State { lane, name, timeout, stage: Stage::Over });
        start_queued();
        if has_room(lane) {
            open(&call, target, body);
            return Call(call);
        }
        call.borrow_mut().stage = Stage::Queued { target: target.to_vec(), body: body.to_vec() };
        let queue = &mut QUEUES.borrow_mut()[lane as usize];
        if lane == Lane::Http && name != REQUEST {
            queue.push_front(call.clone()); // a body that has begun holds a connection, so it goes before new requests
        } else {
            queue.push_back(call.clone());
        }
        Call(call)
    }
}

/// If the call has its answer, this removes the call and returns the answer.
pub fn take_answer(call: &mut Option<Call>) -> Option<Answer> {
    let call = call.take_if(|call| matches!(call.0.borrow().stage, Stage::Answered(_)))?;
    let stage = core::mem::replace(&mut call.0.borrow_mut().stage, Stage::Over);
    match stage {
        Stage::Answered(answer) => Some(answer),
        _ => None,
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let stage = core::mem::replace(&mut self.0.borrow_mut().stage, Stage::Over);
        if let Stage::Open { id, .. } = stage {
            cancel(id);
            forget_closed();
        }
    }
}

fn cancel(id: u32) {
    // SAFETY: it has no pointers.
    host::must("fd_close", unsafe { host::fd_close(id) });
}

fn forget_closed() {
    OPEN.borrow_mut().retain(|call| matches!(call.borrow().stage, Stage::Open { .. }));
}

fn open(call: &Shared<State>, target: &[u8], body: &[u8]) {
    let mut state = call.borrow_mut();
    let started = match state.name {
        REQUEST => host::start_request(target, body),
        name => host::start_call(name, target, body, 0),
    };
    state.stage = match started {
        Ok(id) => {
            OPEN.borrow_mut().push(call.clone());
            Stage::Open { id, due: state.timeout.map(clocks::after) }
        }
        Err(code) => failed(code),
    };
}

/// Starts the queued calls for which there is room, and reports whether there were any.
pub fn start_queued() -> bool {
    let mut started = false;
    for lane in [Lane::Http, Lane::Lookups] {
        let queue = &mut QUEUES.borrow_mut()[lane as usize];
        while !queue.is_empty() && has_room(lane) {
            let Some(call) = queue.pop_front() else { break };
            let stage = core::mem::replace(&mut call.borrow_mut().stage, Stage::Over);
            if let Stage::Queued { target, body } = stage {
                open(&call, &target, &body);
                started = true;
            }
        }
    }
    started
}

pub fn any_open() -> bool {
    !OPEN.borrow().is_empty()
}

/// Fetches the answer of an open call, and waits for it if necessary.
fn collect(state: &mut State) {
    let Stage::Open { id, .. } = state.stage else { return };
    let answer = match state.name {
        REQUEST => host::await_response(id).and_then(|status| {
            Ok(Answer { code: status as i32, head: host::response_header(""), body: host::response_body()? })
        }),
        _ => host::await_call(id).map(|body| Answer { body, ..Answer::default() }),
    };
    state.stage = Stage::Answered(answer.unwrap_or_else(|code| {
        let head = if state.name == REQUEST { host::response_header(":error") } else { Vec::new() };
        Answer { code, head, body: Vec::new() }
    }));
}

/// Waits for an answer, or until a time of the monotonic clock. With the time 0 it only takes what has arrived.
pub fn receive(until: Option<u64>) {
    let (mut subscriptions, mut first_due) = (Vec::new(), None);
    for (index, call) in OPEN.borrow().iter().enumerate() {
        if let Stage::Open { id, due } = call.borrow().stage {
            const READABLE: u64 = 1;
            subscriptions.push([index as u64, READABLE, id.into(), 0, 0, 0]);
            first_due = clocks::earlier(first_due, due);
        }
    }
    let until = clocks::earlier(until, first_due);
    if let ([only], None) = (OPEN.borrow().as_slice(), until) {
        collect(&mut only.borrow_mut());
    } else {
        const CLOCK: u64 = 0;
        subscriptions.extend(until.map(|time| {
            let absolute = time > 0;
            [u64::MAX, CLOCK, clocks::MONOTONIC.into(), time, 0, absolute.into()]
        }));
        for [index, ..] in poll(&subscriptions) {
            if let Some(call) = OPEN.borrow().get(index as usize) {
                collect(&mut call.borrow_mut());
            }
        }
    }
    if first_due.is_some() {
        expire(clocks::now());
    }
    forget_closed();
    start_queued();
}

fn poll(subscriptions: &[[u64; 6]]) -> Vec<[u64; 4]> {
    let mut events = alloc::vec![[0; 4]; subscriptions.len()];
    let mut count = 0;
    // SAFETY: there is room for an event of each subscription.
    let errno = unsafe { host::poll_oneoff(subscriptions.as_ptr(), events.as_mut_ptr(), events.len(), &mut count) };
    host::must("poll_oneoff", errno);
    events.truncate(count);
    events
}

fn expire(now: u64) {
    for call in OPEN.borrow().iter() {
        let mut state = call.borrow_mut();
        if let Stage::Open { id, due: Some(due) } = state.stage {
            if due <= now {
                cancel(id);
                state.stage = failed(EXPIRED);
            }
        }
    }
}

/// Fails all calls, because the host ends them with the run. A later message of the instance must not wait for them.
pub fn end_message() {
    let queues = &mut *QUEUES.borrow_mut();
    for call in OPEN.take().into_iter().chain(queues.iter_mut().flat_map(core::mem::take)) {
        call.borrow_mut().stage = failed(host::UNAVAILABLE);
    }
}
