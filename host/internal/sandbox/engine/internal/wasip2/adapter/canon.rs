//! The canonical ABI: how values lie in the guest's memory.
//!
//! A record is written as a tuple here, an enum as its number, and a string as its bytes.

use core::marker::PhantomData;

use alloc::vec::Vec;

use crate::host::{self, Span};

/// Returns a list that the guest has passed. It is valid until the export returns.
fn list<'a, T>(address: usize, length: usize) -> &'a [T] {
    if length == 0 {
        return &[];
    }
    // SAFETY: WebAssembly checks each access, and the guest does not run meanwhile.
    unsafe { core::slice::from_raw_parts(address as *const T, length) }
}

pub fn bytes<'a>(address: usize, length: usize) -> &'a [u8] {
    list(address, length)
}

pub fn numbers<'a>(address: usize, length: usize) -> &'a [u32] {
    list(address, length)
}

/// Reads a list of strings.
pub fn strings<'a>(address: usize, length: usize) -> impl Iterator<Item = &'a [u8]> {
    list::<Span>(address, length).iter().map(|span| bytes(span[0], span[1]))
}

/// Reads a list of pairs of strings.
pub fn pairs<'a>(address: usize, length: usize) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
    list::<[Span; 2]>(address, length).iter().map(|[a, b]| (bytes(a[0], a[1]), bytes(b[0], b[1])))
}

/// Gets memory from the guest, which then owns it.
pub fn allocate(align: usize, size: usize) -> usize {
    // SAFETY: this is how the canonical ABI asks for new memory.
    unsafe { host::realloc(0, 0, align, size) }
}

/// The address at which the guest expects a result of type T.
#[repr(transparent)]
pub struct Out<T>(usize, PhantomData<T>);

impl<T: Lower> Out<T> {
    pub fn put(self, value: T) {
        value.store(self.0);
    }
}

/// A value that can be given to the guest.
pub trait Lower {
    const SIZE: usize;
    const ALIGN: usize;
    fn store(&self, at: usize);
}

const fn max(a: usize, b: usize) -> usize {
    if a > b {
        a
    } else {
        b
    }
}

macro_rules! lower_numbers {
    ($($number:ty)+) => {$(
        impl Lower for $number {
            const SIZE: usize = size_of::<Self>();
            const ALIGN: usize = size_of::<Self>();
            fn store(&self, at: usize) {
                // SAFETY: the guest has named this place, and WebAssembly checks the access.
                unsafe { (at as *mut Self).write_unaligned(*self) }
            }
        }
    )+};
}

lower_numbers!(bool u8 u16 u32 u64 usize);

macro_rules! lower_tuple {
    ($($field:tt $Type:ident),+) => {
        impl<$($Type: Lower),+> Lower for ($($Type,)+) {
            const SIZE: usize = {
                let mut end = 0usize;
                $(end = end.next_multiple_of($Type::ALIGN) + $Type::SIZE;)+
                end.next_multiple_of(Self::ALIGN)
            };
            const ALIGN: usize = {
                let mut align = 1;
                $(align = max(align, $Type::ALIGN);)+
                align
            };
            fn store(&self, at: usize) {
                let mut end = 0usize;
                $(
                    end = end.next_multiple_of($Type::ALIGN) + $Type::SIZE;
                    self.$field.store(at + end - $Type::SIZE);
                )+
            }
        }
    };
}

lower_tuple!(0 A, 1 B);
lower_tuple!(0 A, 1 B, 2 C);
lower_tuple!(0 A, 1 B, 2 C, 3 D);
lower_tuple!(0 A, 1 B, 2 C, 3 D, 4 E, 5 F);

impl Lower for () {
    const SIZE: usize = 0;
    const ALIGN: usize = 1;
    fn store(&self, _: usize) {}
}

/// A tuple whose fields have one type.
impl<T: Lower, const N: usize> Lower for [T; N] {
    const SIZE: usize = N * T::SIZE;
    const ALIGN: usize = T::ALIGN;
    fn store(&self, at: usize) {
        store_each(self, at);
    }
}

fn store_each<T: Lower>(items: &[T], at: usize) {
    for (index, item) in items.iter().enumerate() {
        item.store(at + index * T::SIZE);
    }
}

/// Stores one case of the variant V. All cases have their payload at the variant's alignment.
pub fn store_case<V: Lower>(at: usize, case: u8, payload: &impl Lower) {
    case.store(at);
    payload.store(at + V::ALIGN);
}

/// A Result also stands for any other variant with two cases.
impl<T: Lower, E: Lower> Lower for Result<T, E> {
    const SIZE: usize = (Self::ALIGN + max(T::SIZE, E::SIZE)).next_multiple_of(Self::ALIGN);
    const ALIGN: usize = max(T::ALIGN, E::ALIGN);
    fn store(&self, at: usize) {
        match self {
            Ok(value) => store_case::<Self>(at, 0, value),
            Err(error) => store_case::<Self>(at, 1, error),
        }
    }
}

impl<T: Lower> Lower for Option<T> {
    const SIZE: usize = T::ALIGN + T::SIZE;
    const ALIGN: usize = T::ALIGN;
    fn store(&self, at: usize) {
        match self {
            None => store_case::<Self>(at, 0, &()),
            Some(value) => store_case::<Self>(at, 1, value),
        }
    }
}

impl Lower for &[u8] {
    const SIZE: usize = 8;
    const ALIGN: usize = 4;
    #[inline(never)]
    fn store(&self, at: usize) {
        let copy = allocate(1, self.len());
        // SAFETY: the guest has just allocated that much.
        unsafe { core::ptr::copy_nonoverlapping(self.as_ptr(), copy as *mut u8, self.len()) };
        (copy, self.len()).store(at);
    }
}

impl Lower for Vec<u8> {
    const SIZE: usize = 8;
    const ALIGN: usize = 4;
    fn store(&self, at: usize) {
        self.as_slice().store(at);
    }
}

/// A string from bytes that need not be UTF-8.
pub struct Lossy<'a>(pub &'a [u8]);

impl Lower for Lossy<'_> {
    const SIZE: usize = 8;
    const ALIGN: usize = 4;
    fn store(&self, at: usize) {
        match self.0.is_ascii() {
            true => self.0.store(at),
            false => crate::text::valid(self.0).store(at),
        }
    }
}

/// A list of other things than bytes.
pub struct List<T>(pub Vec<T>);

impl<T: Lower> Lower for List<T> {
    const SIZE: usize = 8;
    const ALIGN: usize = 4;
    fn store(&self, at: usize) {
        // The list comes before its items. Guests that were adapted from preview 1 rely on this order.
        let items = allocate(T::ALIGN, self.0.len() * T::SIZE);
        store_each(&self.0, items);
        (items, self.0.len()).store(at);
    }
}
