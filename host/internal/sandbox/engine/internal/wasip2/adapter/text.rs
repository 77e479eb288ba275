//! Builds texts without core::fmt, which would add much code to every guest.

use alloc::vec::Vec;

pub type Text = Vec<u8>;

/// Joins strings, bytes and numbers into a Text.
macro_rules! text {
    ($($part:expr),+ $(,)?) => {{
        #[allow(unused_imports)]
        use $crate::text::Part;
        let mut text = $crate::text::Text::new();
        $($part.add_to(&mut text);)+
        text
    }};
}

pub trait Part {
    fn add_to(&self, text: &mut Text);
}

impl Part for [u8] {
    #[inline(never)]
    fn add_to(&self, text: &mut Text) {
        text.extend_from_slice(self);
    }
}

impl Part for str {
    fn add_to(&self, text: &mut Text) {
        self.as_bytes().add_to(text);
    }
}

impl Part for u64 {
    fn add_to(&self, text: &mut Text) {
        if *self >= 10 {
            (self / 10).add_to(text);
        }
        text.push(b'0' + (self % 10) as u8);
    }
}

pub fn hex_digit(value: u8) -> u8 {
    b"0123456789ABCDEF"[usize::from(value & 15)]
}

/// Reads a text that has only decimal digits. A number that is too large becomes the largest.
pub fn number(digits: &[u8]) -> Option<u64> {
    let valid = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    valid.then(|| digits.iter().fold(0u64, |sum, digit| sum.saturating_mul(10).saturating_add(u64::from(digit - b'0'))))
}

/// Returns the parts before and after the first separator.
pub fn cut(text: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|&byte| byte == separator)?;
    Some((&text[..at], &text[at + 1..]))
}

/// Returns the parts between separators that are not empty.
pub fn parts(text: &[u8], separator: u8) -> impl DoubleEndedIterator<Item = &[u8]> {
    text.split(move |&byte| byte == separator).filter(|part| !part.is_empty())
}

/// Replaces what is not UTF-8, because guests do not check the strings that they get.
pub fn valid(bytes: &[u8]) -> Text {
    alloc::string::String::from_utf8_lossy(bytes).into_owned().into_bytes()
}
