package author

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/redact"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// This file masks the secrets in new samples, and warns of those in samples that exist.

const (
	keepUsage = "`fields` and headers whose values %s stores although they look like secrets"
	// maxSearched is the size of the largest payload that test searches for secrets.
	maxSearched = 8 << 20
	// maxListed is how many fields a note or a warning names.
	maxListed = 50
)

// masks are the flags that say what a new sample stores.
type masks struct{ redact, keep []string }

// apply returns a record for a sample, and the fields that it has masked without being asked.
func (m masks) apply(r engine.Record, h config.Handler) (engine.Record, []string) {
	return redact.New(m.redact, h.Secrets, h.Injected()).Sample(r, m.keep)
}

// applyWithMembers is apply for a message that may close a cohort. The members are searched together with the record, so that a
// value which is a secret in one place is masked in all.
func (m masks) applyWithMembers(r engine.Record, members []cohort.Member, h config.Handler) (engine.Record, []cohort.Member, []string) {
	own := len(r.Calls)
	r.Calls = slices.Concat(r.Calls, asCalls(members))
	r, masked := m.apply(r, h)
	members = slices.Clone(members)
	for i, c := range r.Calls[own:] {
		if members[i].Error = c.Answer.Error; members[i].Binary != nil {
			members[i].Binary = c.Answer.Body
		} else {
			members[i].Result = string(c.Answer.Body)
		}
	}
	r.Calls = r.Calls[:own]
	return r, members, masked
}

// asCalls returns the results and errors of members in a form that the search for secrets knows.
func asCalls(members []cohort.Member) (calls []engine.OutsideCall) {
	for _, m := range members {
		calls = append(calls, engine.OutsideCall{Name: "GET", Answer: &engine.Answer{Body: append([]byte(m.Result), m.Binary...), Error: m.Error}})
	}
	return calls
}

// secretsIn returns the fields that a new sample would mask.
func secretsIn(r engine.Record, keep []string) []string {
	_, found := masks{keep: keep}.apply(r, config.Handler{})
	return found
}

// union returns the sorted names of some lists.
func union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

func fieldList(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), maxListed)] {
		shown = append(shown, cli.Printable(drivers.Abridge(name, 80)))
	}
	if len(names) > maxListed {
		shown = append(shown, fmt.Sprintf("and %d more", len(names)-maxListed))
	}
	return strings.Join(shown, ", ")
}

func noteMasked(names []string) {
	if len(names) > 0 {
		fmt.Fprintf(os.Stderr, "note: masked %s\n      if the handler needs a value that is not a secret, make the sample again, and name the field with --keep\n",
			fieldList(names))
	}
}

func warnOfSecrets(where string, names []string, remedy string) {
	if len(names) > 0 {
		fmt.Fprintf(os.Stderr, "WARN %s may hold secrets, in %s\n     %s\n", cli.Printable(where), fieldList(names), remedy)
	}
}

// checkSecrets warns of the secrets in a sample's two files, and returns their fields.
func (s sample) checkSecrets(expectedFile string, keep []string) []string {
	const remedy = `write "redacted" in their place, or list made-up ones under "keep" in the sample's entry of ` + ExpectedFile
	var inPayload []string
	if len(s.payload) <= maxSearched {
		inPayload = secretsIn(engine.Record{Payload: s.payload}, keep)
	}
	entry := engine.Record{Headers: drivers.Header{}, Calls: asCalls(s.want.members)}
	for name, value := range s.want.Headers {
		entry.Headers[name] = []string{value}
	}
	for _, c := range slices.Concat(slices.Collect(maps.Values(s.want.calls))...) {
		entry.Calls = append(entry.Calls, engine.OutsideCall{Name: "GET", Target: c.Aim(), Answer: new(c.Answer())})
	}
	inEntry := secretsIn(entry, keep)
	warnOfSecrets(s.file, inPayload, remedy)
	warnOfSecrets(s.name+" in "+expectedFile, inEntry, remedy)
	return union(inPayload, inEntry)
}

// storedSamples is what the commands read of a module's samples section.
type storedSamples struct {
	Samples []struct {
		Headers drivers.Header
		Payload []byte
		Calls   []engine.OutsideCall
	}
	Keep []string // hosts ignore it
}

// checkStoredSecrets warns of the secrets in a samples section from a file.
func checkStoredSecrets(file string, section []byte) {
	var stored storedSamples
	if json.Unmarshal(section, &stored) != nil { // the engine says what is wrong, and makes no warm image
		return
	}
	var names []string
	for _, s := range stored.Samples {
		names = union(names, secretsIn(engine.Record{Headers: s.Headers, Payload: s.Payload, Calls: s.Calls}, stored.Keep))
	}
	warnOfSecrets(file, names, "guesthand test --warm masks the fields that the handler does not need; its --keep allows made-up ones")
}

// withKeep notes the kept fields in a module's samples section, so that later builds do not warn of them.
func withKeep(wasm []byte, keep []string) ([]byte, error) {
	if len(keep) == 0 {
		return wasm, nil
	}
	_, sections, err := rewrite.Strip(wasm)
	if err != nil {
		return nil, err
	}
	return rewrite.WithSection(wasm, samplesSection, withEntry(sections[samplesSection], member("Keep", listOf(keep))))
}

func listOf(texts []string) string {
	var items []string
	for _, text := range texts {
		items = append(items, quote(text))
	}
	return "[" + strings.Join(items, ", ") + "]"
}
