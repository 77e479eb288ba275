//! Variables of the instance.

use core::cell::RefCell;
use core::ops::Deref;

use alloc::rc::Rc;

pub struct Global<T>(RefCell<T>);

// SAFETY: an instance has one thread.
unsafe impl<T> Sync for Global<T> {}

impl<T> Global<T> {
    pub const fn new(value: T) -> Self {
        Global(RefCell::new(value))
    }
}

impl<T> Deref for Global<T> {
    type Target = RefCell<T>;

    fn deref(&self) -> &RefCell<T> {
        &self.0
    }
}

/// Something that several handles refer to, such as a socket with its streams and their pollables.
pub type Shared<T> = Rc<RefCell<T>>;

pub fn shared<T>(value: T) -> Shared<T> {
    Rc::new(RefCell::new(value))
}
