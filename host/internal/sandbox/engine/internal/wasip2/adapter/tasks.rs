//! Work that the guest has handed over, such as bytes for a socket. It goes on whenever the guest waits or asks.

use alloc::vec::Vec;

use crate::global::{Global, Shared};
use crate::text::Text;
use crate::trap::trap;
use crate::{calls, clocks};

pub enum Delivery {
    Done,
    Pending,
    /// The bytes have not arrived, and the guest does not know that.
    Lost(Text),
}

pub trait Task {
    /// Takes the answers that have arrived, and begins the next calls.
    fn advance(&mut self);

    /// Reports whether the task needs no more attention.
    fn is_over(&self) -> bool;

    /// Says what has become of the bytes that the task has accepted. The guest has reported a success by then.
    fn delivery(&mut self) -> Delivery;

    /// Reports whether the task lasts into the instance's next message.
    fn end_message(&mut self) -> bool;

    /// Is called before the guest sleeps. `stuck` means that nothing else could wake it. It reports whether the task
    /// has done something.
    fn idle(&mut self, _stuck: bool) -> bool {
        false
    }

    /// Returns the time at which the task must advance even without an answer.
    fn due(&self) -> Option<u64> {
        None
    }
}

static TASKS: Global<Vec<Shared<dyn Task>>> = Global::new(Vec::new());

pub fn add(task: Shared<dyn Task>) {
    let mut tasks = TASKS.borrow_mut();
    if tasks.len() == tasks.capacity() {
        tasks.retain(|task| !task.borrow().is_over());
    }
    tasks.push(task);
}

fn advance() {
    TASKS.borrow_mut().retain(|task| {
        let mut task = task.borrow_mut();
        task.advance();
        !task.is_over()
    });
}

/// Does what is possible without waiting.
pub fn catch_up() {
    calls::start_queued();
    if calls::any_open() {
        calls::receive(Some(0));
    }
    advance();
}

/// Reports whether a condition holds, if necessary after catch_up.
pub fn holds(mut condition: impl FnMut() -> bool) -> bool {
    condition() || {
        catch_up();
        condition()
    }
}

/// Waits until a condition holds. `timer` is the time at which it will hold at the latest.
pub fn block_until(timer: Option<u64>, condition: &mut dyn FnMut() -> bool) {
    advance();
    while !condition() {
        sleep(timer);
        advance();
    }
}

fn sleep(timer: Option<u64>) {
    if calls::start_queued() {
        return; // the host may have refused them at once
    }
    let stuck = timer.is_none() && !calls::any_open();
    let idle = |stuck| TASKS.borrow().iter().any(|task| task.borrow_mut().idle(stuck));
    if idle(false) || (stuck && idle(true)) {
        return;
    }
    if stuck {
        trap(
            "the handler waits for something that cannot happen, such as the response to a request whose body \
            it has not finished, or bytes from its database without a statement",
        );
    }
    let due = TASKS.borrow().iter().fold(timer, |due, task| clocks::earlier(due, task.borrow().due()));
    calls::receive(due);
}

/// Waits until all accepted bytes are delivered. The error says which are not.
pub fn deliver() -> Result<(), Text> {
    let mut outcome = Ok(());
    if TASKS.borrow().is_empty() {
        return outcome;
    }
    block_until(None, &mut || {
        let mut pending = false;
        for task in TASKS.borrow().iter() {
            match task.borrow_mut().delivery() {
                Delivery::Done => {}
                Delivery::Pending => pending = true,
                Delivery::Lost(why) => outcome = Err(why),
            }
        }
        !pending
    });
    outcome.map_err(|why| text!("the handler reported a success, but ", why))
}

pub fn end_message() {
    calls::end_message();
    TASKS.borrow_mut().retain(|task| task.borrow_mut().end_message());
}
