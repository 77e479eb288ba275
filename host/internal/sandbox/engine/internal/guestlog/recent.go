package guestlog

import (
	"bytes"
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logtext"
)

const (
	// recentSize is how much of a failed run's log is kept at least, in bytes.
	recentSize = 2 << 10
	// recentStack is how much of the start and of the end of a long record is read at least, in bytes.
	recentStack = 1400
	// maxValue is how much of an attribute's value is kept, in bytes.
	maxValue = 400
	// headSize is the room for the time and the level of a record, and gapSize is that for a record of logtext.Gap, in bytes.
	headSize = 18
	gapSize  = 48
	// shortlyBefore is how many warnings about unfinished work may follow the stack of a script's error.
	shortlyBefore = 12
	// cutMark stands for the part of a record that is not kept.
	cutMark = " [...] "
)

// audience says who sees a record.
type audience uint8

const (
	everyone audience = iota
	// ofFailures is for the host's own debug lines. Otherwise each run with a request would have a log.
	ofFailures
	// ofDeadLetters is for the lines that a durable run repeats. The ledger has them with an earlier run.
	ofDeadLetters
)

// record is a line in Lines.
type record struct {
	at       time.Duration // since epoch
	level    slog.Level
	audience audience
	text     []byte // a part of Lines.text, as logtext.AppendText writes it
}

// epoch is the zero of the records' times. Reading only the monotonic clock is quicker than time.Now.
var epoch = time.Now()

// gap describes the records that were dropped, apart from those with a special audience.
type gap struct {
	count int
	at    time.Duration // of the latest one
	level slog.Level    // the highest one
}

func (g *gap) add(r record) {
	if r.audience != everyone {
		return
	}
	if g.count == 0 || r.level > g.level {
		g.level = r.level
	}
	g.count++
	g.at = max(g.at, r.at)
}

// Lines is the end of a run's log, with the warnings and errors before that end. Any goroutine may read it.
type Lines struct {
	mu      sync.Mutex
	room    int // how many bytes readers may ask for
	records []record
	dropped gap
	text    []byte // has the texts of the records
	spare   []byte // takes the place of text when records are dropped
}

// add appends a record with its attributes.
func (l *Lines) add(r record, attrs []slog.Attr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.text)+headSize*len(l.records) > 4*l.room {
		l.compact()
	}
	begin := len(l.text)
	l.text = appendCut(l.text, bytes.TrimSuffix(r.text, []byte("\n")), l.room, logtext.AppendText)
	for _, a := range attrs {
		l.text = append(append(append(l.text, ' '), a.Key...), '=')
		l.text = logtext.AppendText(l.text, []byte(shorten(a.Value.String())))
	}
	r.at = time.Since(epoch)
	r.text = l.text[begin:]
	l.records = append(l.records, r)
}

func shorten(value string) string {
	if len(value) <= maxValue {
		return value
	}
	return value[:maxValue] + cutMark
}

// longest returns how many bytes a record may have in a log of this size. Stacks have several lines, and get more room.
func longest(text []byte, size int) int {
	if bytes.IndexByte(text[:min(len(text), size/3)], '\n') >= 0 {
		return 2 * size / 3
	}
	return size / 3
}

// appendCut appends the text of a record in a log of this size. Of a long text it keeps the start and the end, because the
// innermost call of a stack is the first in JavaScript, and the last in Python.
func appendCut(dst, text []byte, size int, appendPart func(dst, part []byte) []byte) []byte {
	limit := longest(text, size)
	if len(text) <= limit {
		return appendPart(dst, text)
	}
	half := (limit - len(cutMark)) / 2
	dst = appendPart(dst, bytes.TrimRight(text[:half], "\n"))
	return appendPart(append(dst, cutMark...), text[len(text)-half:])
}

func appendAsItIs(dst, part []byte) []byte { return append(dst, part...) }

// skip notes that so many lines were dropped without being read.
func (l *Lines) skip(count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropped.add(record{at: time.Since(epoch), level: slog.LevelInfo})
	l.dropped.count += count - 1
}

// compact drops the records that no reader would get.
func (l *Lines) compact() {
	l.records = choose(l.records, l.room, &l.dropped)
	l.spare = l.spare[:0]
	for i, r := range l.records {
		begin := len(l.spare)
		l.spare = append(l.spare, r.text...)
		l.records[i].text = l.spare[begin:]
	}
	l.text, l.spare = l.spare, l.text
}

// choose removes records until the others fit into size bytes, and adds the removed ones to dropped. The last record stays,
// and so does a stack shortly before it, which scripts log at debug level. Then errors, and after them warnings, may
// each take half of the room that is left. So a warning outlasts any number of later info lines. Debug lines come last.
// Within a level, later records come first.
func choose(records []record, size int, dropped *gap) []record {
	cost := func(r record) int { return headSize + min(len(r.text), longest(r.text, size)) }
	total := 0
	for _, r := range records {
		total += cost(r)
	}
	if len(records) == 0 || total <= size-gapSize {
		return records
	}
	chosen := make([]bool, len(records))
	last := len(records) - 1
	chosen[last] = true
	left := size - gapSize - cost(records[last])
	for i := last - 1; i >= max(0, last-shortlyBefore); i-- {
		if bytes.IndexByte(records[i].text, '\n') >= 0 && cost(records[i]) <= left {
			chosen[i] = true
			left -= cost(records[i])
			break
		}
	}
	for _, level := range slices.Backward(logtext.Levels) {
		reserved := 0
		if level >= slog.LevelWarn {
			reserved = left / 2
		}
		for i, r := range slices.Backward(records) {
			if chosen[i] || r.level < level {
				continue
			}
			if cost(r) <= left-reserved {
				chosen[i] = true
				left -= cost(r)
			} else if level < slog.LevelWarn { // the end of the log has no holes
				break
			}
		}
	}
	kept := records[:0]
	for i, r := range records {
		if chosen[i] {
			kept = append(kept, r)
		} else {
			dropped.add(r)
		}
	}
	return kept
}

// Text returns the lines in about size bytes, as the ledger keeps them for a run that has begun at started. l may be nil.
func (l *Lines) Text(started time.Time, size int, failed bool) string {
	if failed {
		return l.format(started, size, ofFailures)
	}
	return l.format(started, size, everyone)
}

// format writes the records up to an audience. Without started, they have no times.
func (l *Lines) format(started time.Time, size int, widest audience) string {
	if l == nil {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	records := slices.DeleteFunc(slices.Clone(l.records), func(r record) bool { return r.audience > widest })
	dropped := l.dropped
	records = choose(records, size, &dropped)
	if dropped.count > 0 {
		at, _ := slices.BinarySearchFunc(records, dropped.at, func(r record, at time.Duration) int { return cmp.Compare(r.at, at) })
		records = slices.Insert(records, at, record{at: dropped.at, level: dropped.level, text: []byte(logtext.Gap(dropped.count))})
	}
	text := l.spare[:0]
	for _, r := range records {
		if !started.IsZero() {
			text = logtext.AppendTime(text, r.at-started.Sub(epoch))
		}
		text = append(append(text, r.level.String()...), ' ')
		text = append(appendCut(text, r.text, size, appendAsItIs), '\n')
	}
	l.spare = text
	return strings.ToValidUTF8(string(text), "\ufffd")
}

// clear forgets the lines, keeps their buffers, and sets the room for the next run.
func (l *Lines) clear(room int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.room = room
	l.records = l.records[:0]
	l.text = l.text[:0]
	l.dropped = gap{}
}
