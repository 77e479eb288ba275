//! IP addresses, and the invented ones that stand for names.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use alloc::vec::Vec;

use crate::canon::{store_case, Lower};
use crate::global::Global;
use crate::text::{hex_digit, Part, Text};

/// The address of the handler's database, for libraries that cannot look up a name. The Go SDK has the same.
pub const DATABASE: Ipv4Addr = Ipv4Addr::new(127, 0, 54, 32);

/// 198.18.0.0/15 is reserved for benchmarks, so no real server has such an address.
const FIRST_INVENTED: u32 = Ipv4Addr::new(198, 18, 0, 1).to_bits();
const MAX_INVENTED: usize = 10_000;

static NAMES: Global<Vec<Text>> = Global::new(Vec::new());

/// Returns an address that stands for a name as long as the instance lives, unless there are too many.
pub fn invent(name: &[u8]) -> Option<IpAddr> {
    let mut names = NAMES.borrow_mut();
    let index = names.iter().position(|known| known.eq_ignore_ascii_case(name)).unwrap_or(names.len());
    if index == MAX_INVENTED {
        return None;
    }
    if index == names.len() {
        names.push(name.to_vec());
    }
    Some(Ipv4Addr::from_bits(FIRST_INVENTED + index as u32).into())
}

/// Returns the name that an invented address stands for.
pub fn name_of(address: IpAddr) -> Option<Text> {
    let IpAddr::V4(address) = address else { return None };
    NAMES.borrow().get(address.to_bits().wrapping_sub(FIRST_INVENTED) as usize).cloned()
}

pub fn parse(text: &[u8]) -> Option<IpAddr> {
    let bare = text.strip_prefix(b"[").and_then(|rest| rest.strip_suffix(b"]")).unwrap_or(text);
    core::str::from_utf8(bare).ok()?.parse().ok()
}

impl Part for IpAddr {
    fn add_to(&self, text: &mut Text) {
        match self {
            IpAddr::V4(address) => {
                for byte in address.octets() {
                    u64::from(byte).add_to(text);
                    text.push(b'.');
                }
            }
            IpAddr::V6(address) => {
                for group in address.segments() {
                    text.extend([12, 8, 4, 0].map(|shift| hex_digit((group >> shift) as u8)));
                    text.push(b':');
                }
            }
        }
        text.pop();
    }
}

impl Lower for IpAddr {
    const SIZE: usize = 18;
    const ALIGN: usize = 2;
    fn store(&self, at: usize) {
        match self {
            IpAddr::V4(address) => store_case::<Self>(at, 0, &address.octets()),
            IpAddr::V6(address) => store_case::<Self>(at, 1, &address.segments()),
        }
    }
}

impl Lower for SocketAddr {
    const SIZE: usize = 32;
    const ALIGN: usize = 4;
    fn store(&self, at: usize) {
        match self.ip() {
            IpAddr::V4(address) => store_case::<Self>(at, 0, &(self.port(), address.octets())),
            IpAddr::V6(address) => store_case::<Self>(at, 1, &(self.port(), 0u32, address.segments(), 0u32)),
        }
    }
}
