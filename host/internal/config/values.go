package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/perms"
)

// none switches off an optional limit.
const none = "none"

var (
	queueName = lazy.Regexp(`^[a-z0-9][a-z0-9_-]{0,47}$`)
	jobName   = lazy.Regexp(`^[a-z0-9][a-z0-9._-]*$`)
	hostName  = lazy.Regexp(`^[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?$`)
	digest    = lazy.Regexp(`^[0-9a-f]{64}$`)
)

// Remedies for wrong names.
const (
	QueueNameRule = "use 1 to 48 of a-z, 0-9, _ and -, and start with a letter or digit"
	JobNameRule   = "use only a-z, 0-9, dot, _ and -, and start with a letter or digit"
)

// ValidName reports whether a name follows QueueNameRule.
func ValidName(name string) bool { return queueName.MatchString(name) }

// ValidQueue reports whether a queue may have this name. "dead" would share its subjects with the
// dead letters.
func ValidQueue(name string) bool { return ValidName(name) && name != "dead" }

// ValidJob reports whether a job may have this name.
func ValidJob(name string) bool { return jobName.MatchString(name) }

// Text reads a string that is not empty.
func Text(p *string, example string) Setter {
	return func(n Node) {
		s, ok := n.text(example)
		if ok && s == "" {
			n.Fail("is empty; write a string such as %q, or remove the key", example)
			return
		}
		if ok {
			*p = s
		}
	}
}

// AnyText reads a string that may be empty.
func AnyText(p *string) Setter {
	return func(n Node) {
		if s, ok := n.text(""); ok {
			*p = s
		}
	}
}

// parser turns a string into a value. Its error continues a sentence that begins with the string.
type parser[T any] func(string) (T, error)

// Parsed reads a string that parse accepts.
func Parsed[T any](p *T, example string, parse parser[T]) Setter {
	return func(n Node) {
		if v, ok := parseText(n, example, parse); ok {
			*p = v
		}
	}
}

// parseText reports errors with the string as it is written in the file, so that they do not show the values of
// environment variables.
func parseText[T any](n Node, example string, parse parser[T]) (v T, ok bool) {
	s, ok := n.text(example)
	if !ok {
		return v, false
	}
	v, err := parse(s)
	if err != nil {
		n.Fail("%s %v", n.quote(), err)
	}
	return v, err == nil
}

// List reads a list of different strings that parse accepts.
func List[T comparable](p *[]T, example string, parse parser[T]) Setter {
	return func(n Node) {
		n.accepts(shape{Type: "array", Items: new(stringShape)})
		values, ok := n.Value.([]any)
		if !ok {
			n.Fail("%s is %s; write a list such as [%q]", n.quote(), typeOf(n.Value), example)
			return
		}
		for _, v := range values {
			entry := n
			entry.Value = v
			t, ok := parseText(entry, example, parse)
			if ok && slices.Contains(*p, t) {
				n.Fail("has %s twice; write it once", entry.quote())
			} else if ok {
				*p = append(*p, t)
			}
		}
	}
}

// Must returns a parser that accepts valid strings. Its error for others is the problem.
func Must(valid func(string) bool, problem string) parser[string] {
	return func(s string) (string, error) {
		if !valid(s) {
			return "", errors.New(problem)
		}
		return s, nil
	}
}

func jobText(p *string) Setter {
	return Parsed(p, "resize", Must(ValidJob, "is not a job name; "+JobNameRule))
}

func hostNames(p *[]string) Setter {
	return List(p, "hooks.example.com", Must(hostName.MatchString,
		`is not a host name; write it without scheme, port and path, such as "hooks.example.com"`))
}

func parseDigest(s string) (string, error) {
	problem := "is not a SHA-256 digest; write the 64 hexadecimal digits that `guesthand inspect` prints"
	return Must(digest.MatchString, problem)(strings.ToLower(s))
}

// path reads the name of a file or directory and makes it absolute.
func path(p *string, example string) Setter {
	return func(n Node) {
		var s string
		if Text(&s, example)(n); s != "" {
			*p = within(n.dir, s)
			n.named = append(n.named, *p)
		}
	}
}

// CheckedSecret reads env:NAME or file:PATH. check is not called if the secret is not read on this machine. Its error continues a
// sentence about the secret, and must not quote it.
func CheckedSecret(p *Secret, check func(Secret) error) Setter {
	return func(n Node) {
		if secret((*string)(p))(n); *p != "" && n.needed() {
			if err := check(*p); err != nil {
				n.Fail("%v", err)
			}
		}
	}
}

func secret(p *string) Setter {
	return func(n Node) {
		v, ok := n.secret()
		if !ok {
			return
		}
		if *p = v.value; v.warning != "" {
			n.Warn("%s", v.warning)
		}
	}
}

// keyOfHosts reads a secret that only hosts know. Any bytes will do for it, but they must never change: they have
// encrypted what is stored, and other hosts use them. So it is taken literally, with whatever an editor has added.
func keyOfHosts(p *string) Setter {
	return func(n Node) {
		v, ok := n.secret()
		if !ok {
			return
		}
		if *p = v.literal; v.literal != v.value {
			n.Warn("is saved with a byte order mark, as UTF-16, or with extra spaces, lines or a comment, and these are part " +
				"of the key; give all hosts exactly the same bytes, and do not tidy them while the key is in use")
		}
		if n.needed() {
			keepPrivate(n)
		}
	}
}

func (n Node) secret() (v variable, ok bool) {
	n.accepts(secretShape)
	if _, ok := n.Value.(string); !ok {
		n.Fail("is %s; write env:NAME or file:PATH", typeOf(n.Value)) // the value is not shown
		return v, false
	}
	if !n.needed() {
		return n.placeholder()
	}
	ref, ok := n.text("")
	if !ok {
		return v, false
	}
	v, err := n.resolveSecret(ref)
	if err != nil {
		n.Fail("%v", err)
	}
	return v, err == nil
}

// keepPrivate refuses a secret whose file other users of the machine can read. Its group may read it.
func keepPrivate(n Node) {
	ref, _ := n.text("")
	name, ofFile := strings.CutPrefix(ref, "file:")
	if !ofFile {
		return
	}
	file := within(n.dir, name)
	if perms.OthersRead(file) {
		n.Fail("can be read by other users of this machine; run: %s", hint.Command("chmod 600", file))
	}
}

// OneOf reads one of the words.
func OneOf(p *string, words ...string) Setter {
	return func(n Node) {
		if n.accepts(wordsShape(words...), variableShape) {
			return
		}
		s, ok := n.text(words[0])
		if ok && !slices.Contains(words, s) {
			n.Fail("%s is not known; %s", n.quote(), choose(s, words))
		} else if ok {
			*p = s
		}
	}
}

// choose returns a remedy for an unknown word: the word that was probably meant, or all of them.
func choose(written string, words []string) string {
	if near := Nearest(written, words); near != "" {
		return fmt.Sprintf("did you mean %q?", near)
	}
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = strconv.Quote(w)
	}
	return "write " + strings.Join(quoted, " or ")
}

func Boolean(p *bool) Setter {
	return func(n Node) {
		n.accepts(booleanShape)
		b, ok := n.Value.(bool)
		if !ok {
			n.Fail("%s is %s; write true or false, without quotes", n.quote(), typeOf(n.Value))
			return
		}
		*p = b
	}
}

func Integer(p *int, minimum, maximum int) Setter {
	return func(n Node) {
		n.accepts(shape{Type: "integer", Minimum: new(float64(minimum)), Maximum: new(float64(maximum))})
		i, ok := n.Value.(int64)
		switch {
		case !ok:
			n.Fail("%s is %s; write an integer from %d to %d, without quotes", n.quote(), typeOf(n.Value), minimum, maximum)
		case i < int64(minimum) || i > int64(maximum):
			n.Fail("%d is out of range; write an integer from %d to %d", i, minimum, maximum)
		default:
			*p = int(i)
		}
	}
}

// Number reads a float from minimum to maximum. The remedy says which numbers are right.
func Number(p *float64, minimum, maximum float64, remedy string) Setter {
	return func(n Node) {
		n.accepts(shape{Type: "number", Minimum: &minimum, Maximum: &maximum})
		f, ok := n.Value.(float64)
		if i, whole := n.Value.(int64); whole {
			f, ok = float64(i), true
		}
		switch {
		case !ok:
			n.Fail("%s is %s; write a number %s, without quotes", n.quote(), typeOf(n.Value), remedy)
		case !(f >= minimum && f <= maximum): // also true for NaN
			n.Fail("%v is out of range; write a number %s", f, remedy)
		default:
			*p = f
		}
	}
}

// Duration reads a duration above zero.
func Duration(p *time.Duration) Setter { return DurationFrom(p, 1) }

func DurationFrom(p *time.Duration, minimum time.Duration) Setter {
	return func(n Node) {
		d, ok := n.duration()
		switch {
		case !ok:
		case d <= 0:
			n.Fail("%s is not above zero; write 500ms, 10s, 5m, 2h or 1d", n.quote())
		case d < minimum:
			n.Fail("%s is too short; write at least %s", n.quote(), FormatDuration(minimum))
		default:
			*p = d
		}
	}
}

// Optional also accepts "none", which means no limit and is stored as zero.
func Optional[T any](p *T, set Setter) Setter {
	return func(n Node) {
		switch n.Value {
		case none:
			*p = *new(T)
		case int64(0):
			n.Fail(`0 is not above zero; write "none" for no limit`)
		default:
			set(n)
		}
	}
}

func (n Node) duration() (time.Duration, bool) {
	n.accepts(stringShape, secondsShape)
	if i, ok := n.Value.(int64); ok {
		if i > int64(math.MaxInt64/time.Second) || i < -int64(math.MaxInt64/time.Second) {
			n.Fail("%d %v", i, errLongDuration)
			return 0, false
		}
		d := time.Duration(i) * time.Second
		if i >= 1000 && i%500 == 0 && d%day != 0 { // round in milliseconds, but not in days
			n.Warn("%d means seconds, which is %s; write that, or \"%dms\" for milliseconds", i, d, i)
		}
		return d, true
	}
	if _, ok := n.Value.(string); !ok {
		n.Fail("%s is %s; write a duration such as \"10s\", or an integer of seconds", n.quote(), typeOf(n.Value))
		return 0, false
	}
	return parseText(n, "", parseDuration)
}

// Size reads a number of bytes.
func Size[T int | int64 | uint64](p *T, minimum, maximum uint64) Setter {
	return func(n Node) {
		n.accepts(stringShape, shape{Type: "integer", Minimum: new(float64(min(minimum, 1)))})
		b, ok := n.size()
		switch {
		case !ok:
		case b < minimum || b > maximum:
			n.Fail("%s is out of range; write a size from %s to %s", n.quote(), FormatSize(minimum), FormatSize(maximum))
		default:
			*p = T(b)
		}
	}
}

func (n Node) size() (uint64, bool) {
	if i, ok := n.Value.(int64); ok {
		if i < 0 {
			n.Fail("%d is negative; write a size such as \"64MiB\"", i)
			return 0, false
		}
		return uint64(i), true
	}
	if _, ok := n.Value.(string); !ok {
		n.Fail("%s is %s; write a size such as \"64MiB\", or an integer of bytes", n.quote(), typeOf(n.Value))
		return 0, false
	}
	return parseText(n, "", parseSize)
}

// texts reads a table of strings with any keys.
func texts(p *map[string]string, read func(*string) Setter) Setter {
	return func(n Node) {
		m := map[string]string{}
		for _, child := range n.children() {
			var s string
			read(&s)(child)
			m[child.Name()] = s
		}
		*p = m
	}
}

// parseAddress accepts host:port, and "none" or "" for no address.
func parseAddress(s string) (string, error) {
	if s == none || s == "" {
		return "", nil
	}
	_, port, err := net.SplitHostPort(s)
	if _, perr := strconv.ParseUint(port, 10, 16); err != nil || perr != nil {
		return "", errors.New(`is not an address; write one such as "127.0.0.1:7070", or "none"`)
	}
	return s, nil
}

func address(p *string) Setter { return Parsed(p, "127.0.0.1:7070", parseAddress) }

// loopback reports whether only this machine can reach an address. A name other than localhost
// could resolve to anything.
func loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
