//! The JSON of samples. The SDK's own reader is small, and only good for what the host writes.

/// A value, with its text as it was written.
pub struct Json {
    pub raw: String,
    pub kind: Kind,
}

pub enum Kind {
    Text(String),
    /// A number in the form of `normal_number`, `true`, `false` or `null`.
    Word(String),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    /// The error is the number of the line with a mistake.
    pub fn parse(text: &str) -> Result<Json, usize> {
        let mut reader = Reader(text);
        let value = reader.value().filter(|_| reader.0.trim().is_empty());
        value.ok_or_else(|| 1 + text[..text.len() - reader.0.trim_start().len()].matches('\n').count())
    }

    pub fn text(&self) -> Result<&str, String> {
        match &self.kind {
            Kind::Text(text) => Ok(text),
            _ => Err(format!("{} is not a text", self.raw)),
        }
    }

    pub fn list(&self) -> Result<&[Json], String> {
        match &self.kind {
            Kind::List(items) => Ok(items),
            _ => Err(format!("{} is not a list", self.raw)),
        }
    }

    /// Passes each field of an object to `read`, and adds the field's name to an error.
    pub fn fields<'a>(&'a self, mut read: impl FnMut(&'a str, &'a Json) -> Result<(), String>) -> Result<(), String> {
        let fields = match &self.kind {
            Kind::Object(fields) => fields,
            _ => return Err(format!("{} is not an object", self.raw)),
        };
        fields.iter().enumerate().try_for_each(|(i, (name, value))| {
            if fields[..i].iter().any(|earlier| earlier.0 == *name) {
                return Err(format!("{name:?} comes twice, and only one would be checked"));
            }
            read(name, value).map_err(|e| format!("{name}: {e}"))
        })
    }

    /// In a sample, a string stands for that very text, and any other value for its JSON.
    pub fn content(&self) -> &str {
        self.text().unwrap_or(&self.raw)
    }

    /// Reports whether `bytes` are the content, or an equal JSON document.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        match (&self.kind, std::str::from_utf8(bytes).map(Json::parse)) {
            (Kind::Text(text), _) => text.as_bytes() == bytes,
            (_, Ok(Ok(other))) => self.equals(&other),
            _ => false,
        }
    }

    fn equals(&self, other: &Json) -> bool {
        let within = |a: &[(String, Json)], b: &[(String, Json)]| a.iter().all(|x| b.iter().any(|y| x.0 == y.0 && x.1.equals(&y.1)));
        match (&self.kind, &other.kind) {
            (Kind::Text(a), Kind::Text(b)) | (Kind::Word(a), Kind::Word(b)) => a == b,
            (Kind::List(a), Kind::List(b)) => a.len() == b.len() && a.iter().zip(b).all(|(x, y)| x.equals(y)),
            (Kind::Object(a), Kind::Object(b)) => a.len() == b.len() && within(a, b),
            _ => false,
        }
    }
}

/// Writes a text as a JSON string.
pub fn quote(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' | '\0'..='\u{1f}' => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

/// Gives equal numbers, such as 14 and 14.0, the same text, and keeps all their digits.
fn normal_number(word: &str) -> Option<String> {
    let (sign, word) = word.strip_prefix('-').map_or(("", word), |rest| ("-", rest));
    let (number, exponent) = word.split_once(['e', 'E']).unwrap_or((word, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) || (whole.len() > 1 && whole.starts_with('0')) {
        return None;
    }
    let all = format!("{whole}{fraction}");
    let digits = all.trim_end_matches('0');
    let exponent = i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - digits.len() as i64;
    Some(match digits.trim_start_matches('0') {
        "" => "0".into(),
        digits => format!("{sign}{digits}e{exponent}"),
    })
}

/// The text that is left to read.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    fn value(&mut self) -> Option<Json> {
        let start = self.0.trim_start();
        let kind = if self.skip('"') {
            Kind::Text(self.text()?)
        } else if self.skip('[') {
            Kind::List(self.items(']', Self::value)?)
        } else if self.skip('{') {
            Kind::Object(self.items('}', Self::field)?)
        } else {
            self.0 = start.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+-.".contains(c));
            Kind::Word(match &start[..start.len() - self.0.len()] {
                word @ ("true" | "false" | "null") => word.into(),
                number => normal_number(number)?,
            })
        };
        let raw = start[..start.len() - self.0.len()].into();
        Some(Json { raw, kind })
    }

    fn field(&mut self) -> Option<(String, Json)> {
        self.skip('"').then_some(())?;
        let name = self.text()?;
        self.skip(':').then_some(())?;
        Some((name, self.value()?))
    }

    fn items<T>(&mut self, end: char, item: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while !self.skip(end) {
            (items.is_empty() || self.skip(',')).then_some(())?;
            items.push(item(self)?);
        }
        Some(items)
    }

    /// Reads a string whose first quote has been skipped. It collects UTF-16, because two escapes can be one character.
    fn text(&mut self) -> Option<String> {
        let mut units = Vec::new();
        loop {
            let (plain, rest) = self.0.split_at(self.0.find(|c| c == '"' || c == '\\' || c < ' ')?);
            units.extend(plain.encode_utf16());
            if let Some(after) = rest.strip_prefix('"') {
                self.0 = after;
                return Some(String::from_utf16_lossy(&units));
            }
            let (unit, length) = match rest.strip_prefix('\\')?.chars().next()? {
                'u' => (u16::from_str_radix(rest.get(2..6)?, 16).ok()?, 6),
                letter => (u16::from(b"\"\\/\x08\x0c\n\r\t"["\"\\/bfnrt".find(letter)?]), 2),
            };
            units.push(unit);
            self.0 = &rest[length..];
        }
    }

    fn skip(&mut self, sign: char) -> bool {
        let rest = self.0.trim_start().strip_prefix(sign);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }
}
