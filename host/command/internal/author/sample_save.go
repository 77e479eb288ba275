package author

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/signal"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/web"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

const saveHelp = "\n\nWith --save, a message that succeeds becomes a sample for test: a file in the folder payloads, beside the module,\n" +
	"and an entry in " + ExpectedFile + " with the HTTP responses that it got. Values that look like secrets are masked and\n" +
	"listed. Read both files before test --warm, because every message can see what a warm image keeps.\n" +
	"A dead letter is saved also if it fails again. Its entry then expects a success."

// sampleSaver writes a run as a sample.
type sampleSaver struct {
	dir, name string // name is "" if the run is not saved
	masks
	letter  bool            // the message is a dead letter, so that its id, queue and job may matter
	members []cohort.Member // of the cohort that it closes; may be nil
}

func (s sampleSaver) file() string     { return filepath.Join(s.dir, s.name) }
func (s sampleSaver) expected() string { return filepath.Join(s.dir, ExpectedFile) }

// check returns why the sample cannot be added.
func (s sampleSaver) check() error {
	switch {
	case s.name == "" && s.redact != nil:
		return errors.New("--redact has no effect without --save")
	case s.name == "" && s.keep != nil:
		return errors.New("--keep has no effect without --save")
	case s.name == "":
		return nil
	case filepath.Base(s.name) != s.name || !filepath.IsLocal(s.name) || s.name[0] == '.' || strings.EqualFold(s.name, ExpectedFile):
		return fmt.Errorf("the sample %q: write a file's name such as order.json, without a folder or a leading dot, and not %s", s.name, ExpectedFile)
	}
	want, err := readExpected(s.expected())
	if err != nil {
		return err
	}
	if _, listed := want[s.name]; listed {
		return fmt.Errorf("%s has %s already; choose another name, or delete that entry and its file", s.expected(), s.name)
	}
	if _, err = os.Lstat(s.file()); err == nil {
		return fmt.Errorf("%s exists already; choose another name, or delete that file", s.file())
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s sampleSaver) write(r engine.Record, h config.Handler) error {
	if r.Incomplete != "" {
		return cli.Fail(cli.ExitNotFine, "", errors.New("nothing is saved: "+r.Incomplete))
	}
	r, members, masked := s.applyWithMembers(r, s.members, h)
	if err := errors.Join(s.check(), os.MkdirAll(s.dir, 0o755)); err != nil { // the files may have changed during the run
		return err
	}
	old, err := bounded.Text.Lines(s.expected())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := build.ReplaceFile(s.file(), r.Payload); err != nil {
		return err
	}
	if err := build.ReplaceFile(s.expected(), withEntry(old, member(s.name, s.entryOf(r, members)))); err != nil {
		return errors.Join(err, os.Remove(s.file()))
	}
	fmt.Fprintf(os.Stderr, "saved %s, and its entry in %s\n"+
		"WARN after test --warm, the module contains this data, and every later message can see it; read both files first\n",
		cli.Printable(s.file()), cli.Printable(s.expected()))
	if s.letter {
		fmt.Fprintln(os.Stderr, "note: a dead letter has real data, so read them also before you commit them")
	}
	noteMasked(masked)
	for _, name := range liveCapabilities(r.Calls) {
		fmt.Fprintf(os.Stderr, "note: a sample cannot hold the answers of %s, so test asks the real server\n", name)
	}
	return nil
}

// liveCapabilities names those whose calls no stand-in answers.
func liveCapabilities(calls []capability.Call) []string {
	names := map[string]bool{}
	for _, c := range calls {
		if kind, op := builtin.Of(c.Name); op.Carries || kind.Name == sqlCapability {
			names[kind.Name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// withEntry adds a member to the text of an object that readExpected has accepted. The author's own text stays as it is.
func withEntry(object []byte, entry string) []byte {
	end := bytes.LastIndexByte(object, '}')
	if end < 0 {
		return []byte("{\n  " + entry + "\n}\n")
	}
	before := string(bytes.TrimSpace(object[:end]))
	if !strings.HasSuffix(before, "{") {
		before += ","
	}
	return []byte(before + "\n  " + entry + "\n}\n")
}

// entryOf returns the JSON of a run's expectation, which is a success. It leaves out the result and what the run has sent,
// which may have times and ids. Stored values need no entry, because invoke and test both begin without any.
func (s sampleSaver) entryOf(r engine.Record, ofCohort []cohort.Member) string {
	members := []string{member("outcome", quote(abi.Success.String()))}
	if s.letter {
		members = append(members, member("id", quote(r.ID)), member("queue", quote(r.Queue)), member("job", quote(r.Job)))
	}
	if r.Subject != "" {
		members = append(members, member("subject", quote(r.Subject)))
	}
	if len(r.Headers) > 0 {
		members = append(members, member("headers", headersOf(firstValues(r.Headers))))
	}
	if len(s.keep) > 0 {
		members = append(members, member("keep", listOf(s.keep)))
	}
	lists := map[string][]string{}
	for _, c := range r.Calls {
		switch kind, _ := builtin.Of(c.Name); {
		case kind == web.Kind:
			lists[kind.Name] = append(lists[kind.Name], callOf(c))
		case kind == signal.Kind && c.Answer != nil && c.Answer.Error == "":
			lists[kind.Name] = append(lists[kind.Name], "{"+member("target", quote(c.Target))+", "+bodyOf(c.Answer)+"}")
		}
	}
	if ofCohort != nil {
		lists["members"] = []string{}
	}
	for _, m := range ofCohort {
		lists["members"] = append(lists["members"], quote(m))
	}
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		members = append(members, member(name, "[\n    "+strings.Join(lists[name], ",\n    ")+"\n  ]"))
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// firstValues returns a message's headers as its handler sees them.
func firstValues(h map[string][]string) map[string][]string {
	first := map[string][]string{}
	for name, values := range h {
		first[name] = values[:min(1, len(values))]
	}
	return first
}

func callOf(c capability.Call) string {
	members := []string{member("method", quote(c.Name)), member("url", quote(stablePart(c.Target)))}
	switch a := c.Answer; {
	case a == nil: // the handler has not waited for it
	case a.Error != "":
		members = append(members, member("error", quote(sampleError(a))))
	default:
		header := a.Header.Clone()
		header.Del("Content-Length") // a mask changes it
		header.Del("Date")           // AWS's SDKs would set their clocks by it
		members = append(members, member("status", fmt.Sprint(a.Status)), member("headers", headersOf(header)), bodyOf(a))
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// sampleError returns the text by which a sample lists the error of an answer.
func sampleError(a *capability.Answer) string {
	if slices.ContainsFunc(sampled()[web.Kind.Name], func(err error) bool { return err.Error() == a.Kind }) {
		return a.Kind
	}
	return capability.ErrUnavailable.Error()
}

// stablePart returns the path of a URL, up to its first mask. The server depends on the configuration, and a query often has
// a time or a signature.
func stablePart(target string) string {
	target, _, _ = strings.Cut(target, "?")
	if _, rest, ok := strings.Cut(target, "://"); ok {
		_, path, found := strings.Cut(rest, "/")
		if !found {
			return ""
		}
		target = "/" + path
	}
	for _, mask := range []string{"[", url.PathEscape("["), fields.Redacted} {
		target, _, _ = strings.Cut(target, mask)
	}
	return target
}

// bodyOf returns the most readable member that gives the same bytes, because a client may check their sum.
func bodyOf(a *capability.Answer) string {
	b := a.Body
	if !utf8.Valid(b) {
		return member("body_base64", quote(b))
	}
	if json.Valid(b) && (b[0] == '{' || b[0] == '[') && len(bytes.TrimSpace(b)) == len(b) && a.Header.Get("Content-Type") != "" {
		key, err := repeatedKey(json.NewDecoder(bytes.NewReader(b)), 2)
		if key == "" && err == nil && !bytes.Contains(b, []byte("\r")) { // else the file's reader would refuse or change it
			return member("body", string(b))
		}
	}
	return member("body", quote(string(b)))
}

func headersOf(h map[string][]string) string {
	var members []string
	for _, name := range slices.Sorted(maps.Keys(h)) {
		members = append(members, member(name, quote(strings.Join(h[name], ", "))))
	}
	return "{" + strings.Join(members, ", ") + "}"
}

func member(name, value string) string { return quote(name) + ": " + value }

// quote returns JSON, which has base64 for bytes.
func quote[T string | []byte | cohort.Member](text T) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(text) // these types always fit
	return strings.TrimSpace(b.String())
}
