package pgdriver

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// encodeHeaders returns the value of the column headers.
func encodeHeaders(h drivers.Header) (string, error) {
	s, err := records.EncodeHeaders(h)
	return cmp.Or(s, "{}"), err
}

// decodeErrors reads the column errors.
func decodeErrors(s *string) ([]drivers.RunError, error) {
	if s == nil {
		return nil, nil
	}
	var es []drivers.RunError
	err := json.Unmarshal([]byte(*s), &es)
	return es, err
}

// encodeErrors returns the value of the column errors: nil if there are none.
func encodeErrors(es []drivers.RunError) (*string, error) {
	if len(es) == 0 {
		return nil, nil
	}
	b, err := json.Marshal(es)
	s := string(b)
	return &s, err
}

// tallyOf makes a tally from the columns failures to prior.
func tallyOf(c [6]int32) drivers.Tally {
	return drivers.Tally{
		Failures: int(c[0]), Delays: int(c[1]), Stalls: int(c[2]),
		Interruptions: int(c[3]), Unrouted: int(c[4]), Prior: int(c[5]),
	}.Bounded()
}

// tallies has the columns failures to prior of several messages.
type tallies [6][]int32

func (t *tallies) add(v drivers.Tally) {
	for i, n := range []int{v.Failures, v.Delays, v.Stalls, v.Interruptions, v.Unrouted, v.Prior} {
		t[i] = append(t[i], int32(min(max(n, 0), 1<<31-1)))
	}
}

// isText reports whether a text column can store s.
func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// clean replaces the bytes that a text column cannot store.
func clean(s string) string {
	if isText(s) {
		return s
	}
	return strings.ReplaceAll(strings.ToValidUTF8(s, "\ufffd"), "\x00", "\ufffd")
}

// storable returns a text that the database's encoding can store, so that no error text makes a settlement fail. Unless
// that takes any UTF-8, it writes characters outside of ASCII as JSON's escapes. So JSON keeps its meaning.
func (s server) storable(text string) string {
	text = clean(text)
	if s.encoding == "UTF8" || s.encoding == "SQL_ASCII" {
		return text
	}
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < utf8.RuneSelf {
			b = append(b, byte(unit))
		} else {
			b = fmt.Appendf(b, `\u%04x`, unit)
		}
	}
	return string(b)
}

// moment is a timestamp in a table. Producers may write infinity and -infinity, which time.Time cannot hold: they are
// never and the zero time.
type moment time.Time

// never is the latest time that a message can wait for.
var never = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// ScanTimestamptz implements pgtype.TimestamptzScanner. null is the zero time, too.
func (m *moment) ScanTimestamptz(v pgtype.Timestamptz) error {
	switch v.InfinityModifier {
	case pgtype.Infinity:
		*m = moment(never)
	case pgtype.NegativeInfinity:
		*m = moment{}
	default:
		*m = moment(v.Time)
	}
	return nil
}

// TimestamptzValue implements pgtype.TimestamptzValuer.
func (m moment) TimestamptzValue() (pgtype.Timestamptz, error) {
	if time.Time(m).IsZero() {
		return pgtype.Timestamptz{InfinityModifier: pgtype.NegativeInfinity, Valid: true}, nil
	}
	return pgtype.Timestamptz{Time: time.Time(m), Valid: true}, nil
}

// ceilMicro returns microseconds, rounded up so that no delay gets shorter.
func ceilMicro(d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return int64((d-1)/time.Microsecond) + 1
}
