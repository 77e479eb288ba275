package crash

import (
	"slices"
	"strings"

	"github.com/ianlancetaylor/demangle"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

var (
	symbolHash = lazy.Regexp(`(::h[0-9a-f]{16}|__(anon|func)_\d+)$`) // Rust's and Zig's
	// panicking matches the functions between a panic, or a failed allocation, and the trap.
	panicking = lazy.Regexp(`^<?(abort$|_*rust(c::|_)|__rg_oom|(std|core)::(panicking|sys|process::abort|alloc|rt::panic)|` +
		`panic_abort::|core::(result|option)::\w+_failed|alloc::(alloc|raw_vec)::handle_|` +
		`guesthand\.panic|(lang|builtin|debug)\.\w*[pP]anic)`) // the last line is Zig's
	ofRustsLibrary = lazy.Regexp(`^[<&]*(std|core|alloc)::`)
	// placeInLibrary matches the file of a panic in the standard library or in a crate from a registry.
	placeInLibrary = lazy.Regexp(`panicked at .*(library/(std|core|alloc)|registry)/src/`)
)

// PlainName returns the name of a function as its author has written it. Compilers for Rust and C++ encode their names.
func PlainName(symbol string) string {
	const longestSymbol, longestName = 4 << 10, 9 // the second is a power of two
	if len(symbol) <= longestSymbol {
		symbol = demangle.Filter(symbol, demangle.NoParams, demangle.NoTemplateParams, demangle.MaxLength(longestName))
	}
	symbol = strings.ReplaceAll(strings.ReplaceAll(symbol, "::<>", ""), "<>", "") // the places of the omitted types
	if strings.Contains(symbol, "::h") || strings.Contains(symbol, "__") {
		return symbolHash.ReplaceAllString(symbol, "")
	}
	return symbol
}

// withoutPanic shortens the stack of a panic in Rust or Zig, so that the author's functions are among the first maxFrames. Other
// stacks stay as they are.
func withoutPanic(calls []string) []string {
	first := slices.IndexFunc(calls, func(name string) bool { return !panicking.MatchString(name) })
	if first < 2 { // one such function may be C's abort
		return calls
	}
	calls = calls[first:]
	if len(calls) <= maxFrames {
		return calls
	}
	return append(calls[:1], slices.DeleteFunc(calls[1:], ofRustsLibrary.MatchString)...)
}

// outsideCaller returns the innermost function that is neither in the standard library nor in the crate of the first one, or "".
func outsideCaller(calls []string) string {
	for _, name := range calls {
		if strings.Contains(name, "::") && !ofRustsLibrary.MatchString(name) && crateOf(name) != crateOf(calls[0]) {
			return name
		}
	}
	return ""
}

func crateOf(name string) string {
	crate, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimLeft(name, "<&"), "mut "), "::")
	return crate
}

// Caller returns an addition to the text of a panic that names no line of the author's, or "". In Rust, such a text names a
// library's line, and in Zig no place at all.
func (t Trap) Caller(text string) string {
	if t.isZigs && !strings.Contains(text, ".zig:") {
		return " at " + t.caller
	}
	if t.caller == "" || !placeInLibrary.MatchString(text) {
		return ""
	}
	return " (called by " + t.caller + ")"
}

// IsRustsNote reports whether a line is the note that Rust writes after a panic or a failed allocation.
func IsRustsNote(line string) bool { return strings.HasPrefix(line, "note: run with `RUST_BACKTRACE") }

var causeNumber = lazy.Regexp(`^\d+: `)

// Report returns as one line what the crates anyhow and eyre write for an error: its message and then its causes. lines are
// the end of a program's output. The result is "" if they do not end with such a report.
func Report(lines []string) string {
	heading := -1
	for i, line := range slices.Backward(lines) {
		if line == "Caused by:" || line == "Stack backtrace:" || line == "Location:" {
			heading = i
		} else if line != "" && line[0] != ' ' && !IsRustsNote(line) {
			break
		}
	}
	first := heading - 1
	for first >= 0 && !strings.HasPrefix(lines[first], "Error: ") && !Begins(lines[first]) {
		first--
	}
	if first < 0 {
		return ""
	}
	text := strings.Join(strings.Fields(strings.Join(lines[first:heading], " ")), " ")
	if lines[heading] != "Caused by:" {
		return text
	}
	for i, line := range lines[heading+1:] {
		if line == "" || line[0] != ' ' {
			break
		}
		line = strings.TrimSpace(line)
		if i == 0 || causeNumber.MatchString(line) {
			text += ":"
		}
		text += " " + causeNumber.ReplaceAllString(line, "")
	}
	return text
}
