package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/guesthand/guesthand/drivers"
)

// JSONLine prints a value as one line of JSON.
func JSONLine(w io.Writer, v any) error { return json.NewEncoder(PlainJSON{w}).Encode(v) }

// JSONLines prints each value as one line of JSON.
func JSONLines[T any](w io.Writer, values []T) error {
	for _, v := range values {
		if err := JSONLine(w, v); err != nil {
			return err
		}
	}
	return nil
}

// PlainJSON escapes invisible characters and terminal control characters beyond ASCII. Producers choose ids
// and headers, so these can contain anything. The JSON encoder already escapes such characters in ASCII.
type PlainJSON struct{ W io.Writer }

// Write implements io.Writer. Each call gets a whole JSON value.
func (j PlainJSON) Write(p []byte) (int, error) {
	if !bytes.ContainsFunc(p, hiddenInJSON) {
		return j.W.Write(p)
	}
	var b bytes.Buffer
	for _, r := range string(p) {
		if !hiddenInJSON(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.Encode([]rune{r}) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	if _, err := j.W.Write(b.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

func hiddenInJSON(r rune) bool { return r >= 0x7f && steers(r) }

// steers reports whether a character is invisible, moves the cursor, or changes the direction of the text.
func steers(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) }

// maxCell is the most characters in a table cell. Otherwise a single long id would widen its column in every
// row. --json prints the whole value.
const maxCell = 120

// Table prints a heading and rows with aligned columns.
func Table(w io.Writer, heading string, rows func(add func(cells ...any))) error {
	t := tabwriter.NewWriter(w, 0, 4, 2, ' ', 0)
	fmt.Fprintln(t, strings.ReplaceAll(heading, " ", "\t"))
	rows(func(cells ...any) {
		for i, c := range cells {
			if i > 0 {
				fmt.Fprint(t, "\t")
			}
			text := []rune(Printable(fmt.Sprint(c)))
			if i < len(cells)-1 && len(text) > maxCell { // the last column needs no alignment
				text = append(text[:maxCell-1], '…')
			}
			fmt.Fprint(t, string(text))
		}
		fmt.Fprintln(t)
	})
	return t.Flush()
}

// Printable makes text of a handler or a message safe for a terminal, in one line.
func Printable(s string) string { return withoutControls(s, "") }

// PrintableLines is like printable, but keeps line feeds and tabs.
func PrintableLines(s string) string { return withoutControls(s, "\n\t") }

// Marked is like PrintableLines, but marks each line after the first. So a handler's text cannot pass for a line of the
// command, such as a hint.
func Marked(s string) string {
	return strings.ReplaceAll(PrintableLines(strings.TrimRight(s, "\n")), "\n", "\n    | ")
}

// PrintLog prints the log that is kept with a run, indented. It prints nothing if there is none.
func PrintLog(w io.Writer, log string) {
	for line := range strings.Lines(PrintableLines(log)) {
		fmt.Fprintf(w, "    %s\n", strings.TrimSuffix(line, "\n"))
	}
}

func withoutControls(s, but string) string {
	var last rune
	return strings.Map(func(r rune) rune {
		// Persian, the scripts of India and emoji need joiners. After ASCII, a joiner could only hide a difference.
		joins := (r == '\u200c' || r == '\u200d') && last >= utf8.RuneSelf && !steers(last)
		last = r
		if steers(r) && !joins && !strings.ContainsRune(but, r) {
			return '\u00b7'
		}
		return r
	}, s)
}

// Clock formats a time for a table, in the local zone.
func Clock(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format("2006-01-02 15:04:05.000")
}

// Short returns the beginning of a digest.
func Short(digest string) string {
	if len(digest) > 12 {
		return digest[:12]
	}
	return OrDash(digest)
}

// OrDash returns s, or a dash if s is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Millis returns d in milliseconds, to the microsecond.
func Millis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Progress shows the progress of a long command on a terminal. A command that ends quickly shows nothing.
type Progress struct {
	what  string
	tty   bool
	shown bool
	last  time.Time // when the last line was shown, or when the command began
}

// NewProgress returns a Progress whose lines begin with what.
func NewProgress(what string) *Progress {
	return &Progress{what: what, tty: term.IsTerminal(int(os.Stderr.Fd())), last: time.Now()}
}

// At shows how much is done.
func (p *Progress) At(done, of int) {
	if !p.tty || time.Since(p.last) < 300*time.Millisecond {
		return
	}
	p.shown, p.last = true, time.Now()
	const width = 30
	fmt.Fprintf(os.Stderr, "\r[%-*s] %s %d of %d", width, strings.Repeat("#", width*min(done, of)/max(of, 1)), p.what, done, of)
}

// End erases the line.
func (p *Progress) End() {
	if p.shown {
		fmt.Fprint(os.Stderr, "\r\033[K")
	}
}

// FirstLine returns the first line of a text, shortened and safe for a terminal.
func FirstLine(s string) string {
	line, _, more := strings.Cut(s, "\n")
	line = drivers.Abridge(line, 120)
	if more {
		line += " ..."
	}
	return Printable(line)
}
