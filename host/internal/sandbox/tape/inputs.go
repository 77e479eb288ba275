package tape

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Between two runs of a message, an operator may change the handler's settings and secrets, and credentials may expire.
// A later run gets the settings as they were. But it gets the new secrets and credentials, because the old ones no
// longer work. So a call must count as the same call even if it carries a new secret.

// Settings are values from the handler's configuration, by name. A nil value means that the setting is not set.
type Settings map[string]*string

// SettingsOf returns the settings that the last run in a journal must see. Unless strict is true, it leaves out the
// settings that were read before the message was replayed as a dead letter, because the operator may have corrected one
// of them.
func SettingsOf(past []Step, strict bool) Settings {
	if strict {
		all := readIn(past)
		if all[EnvironmentName] == nil && past[0].Run.Secrets == "" {
			// The journal is from an older version of the host, which gave guests no environment.
			all[EnvironmentName] = new(string)
		}
		return all
	}
	prior := past[len(past)-1].Run.Tally.Prior
	return readIn(past[slices.IndexFunc(past, func(s Step) bool { return s.Run != nil && s.Run.Tally.Prior == prior }):])
}

func readIn(past []Step) Settings {
	all := Settings{}
	for _, s := range past {
		if s.Read != nil {
			maps.Copy(all, *s.Read)
		}
	}
	return all
}

// Over returns a copy of a handler's configuration values, in which these settings replace the handler's own.
func (s Settings) Over(values map[string]string) map[string]string {
	values = maps.Clone(values)
	for name, v := range s {
		switch {
		case v == nil:
			delete(values, name)
		case values == nil:
			values = map[string]string{name: *v}
		default:
			values[name] = *v
		}
	}
	return values
}

// settingsRead has the settings that a guest has read.
type settingsRead struct {
	unstored Settings // the ones that no step has stored yet
	keeps    bool     // true if the run has a journal
	kept     Settings // if keeps is true, the ones that the message has read, which must keep their values
}

// maxUnset is how many missing settings a run may look up, and maxName is how long their names may be. Lookups beyond
// these limits are not recorded.
const maxUnset, maxName = 1000, 256

// Setting returns one of the handler's configuration values. A durable message keeps the value that it has read first.
// t may be nil.
func (t *Tape) Setting(values map[string]string, name string) (string, bool) {
	value, ok := values[name]
	if t == nil || !t.still && t.durable == nil || !ok && (len(name) > maxName || len(t.settings.unstored) >= maxUnset) {
		return value, ok
	}
	var current *string
	if ok {
		current = &value
	}
	if v := t.settings.read(name, current); v != nil {
		return *v, true
	}
	return "", false
}

// Lacks reports whether a durable message has found a setting missing before, so that the setting must stay missing. t
// may be nil.
func (t *Tape) Lacks(name string) bool {
	if t == nil || t.durable == nil {
		return false
	}
	value, read := t.settings.kept[name]
	return read && value == nil
}

// read returns the value that the message has for a name. If the message has not read the name before, read
// records and returns v.
func (s *settingsRead) read(name string, v *string) *string {
	if s.keeps {
		if kept, ok := s.kept[name]; ok {
			return kept
		}
		if s.kept == nil {
			s.kept = Settings{}
		}
		s.kept[name] = v
	}
	if s.unstored == nil {
		s.unstored = Settings{}
	}
	s.unstored[name] = v
	return v
}

// adopt treats the settings that were read before a memory image was taken as read by this run. If the message has read
// other values earlier, adopt ends the run, which needs an instance that has started with those values.
func (t *Tape) adopt(read Settings) {
	if t.durable == nil {
		return
	}
	for name, has := range read {
		if name == EnvironmentName {
			t.settings.noteEnvironment(has)
		} else if want := t.settings.read(name, has); (want == nil) != (has == nil) || want != nil && *want != *has {
			t.run.End(t.diverge("config."+name, "one value", "another"))
		}
	}
}

// marks matches the placeholders that a secrets.Scrubber puts into a target.
var marks = lazy.Regexp(`\[secret\.[^\]]*\]`)

// sameButForSecrets reports whether a call repeats an earlier call although their checksums differ. A checksum cannot
// show that only a secret differs, because a secret may be anywhere in a call, even in a signature. So this method
// relies on the module: the same module makes the same calls again if only a secret has a new value. now is this run,
// and digest is that of the module that took the last recorded step.
func (was pastCall) sameButForSecrets(is *StepCall, now *RunStart, digest string) bool {
	then := was.by
	switch {
	case digest != now.Digest || was.Name != is.Name:
		return false
	case then.Secrets == "":
		// An older version of the host, which recorded neither secrets nor settings, has made the earlier call.
		return fits(was.Target, is.Target)
	case then.Secrets != now.Secrets && then.SecretNames == now.SecretNames && (now.Strict || then.Tally.Prior == now.Tally.Prior):
		return true
	case then.Secrets != now.Secrets || len(now.Expired) > 0:
		// An added secret, a corrected setting or a renewed answer could also change what the handler does. So require
		// the same target, apart from its query.
		return withoutQuery(was.Target) == withoutQuery(is.Target)
	}
	return false
}

// fits reports whether the target plain can be the target hidden, with secrets in the places of its placeholders. It
// ignores the queries.
func fits(plain, hidden string) bool {
	parts := marks.Split(withoutQuery(hidden), -1)
	for i := range parts {
		parts[i] = regexp.QuoteMeta(parts[i])
	}
	same, err := regexp.MatchString("^"+strings.Join(parts, ".*")+"$", withoutQuery(plain))
	return err == nil && same // an error means that the target is too long to be a pattern
}

// renewals finds the stored answers whose credentials have expired.
type renewals struct {
	answers []pastAnswer // the stored answers that this run has repeated
	hint    string       // advice that is added to the error text if the run fails
}

type pastAnswer struct {
	index int
	call  *StepCall
	*capability.Answer
}

// renews reports whether a repeated call must really be made again, because the credentials in its stored answer have
// expired. current is this run.
func (r *renewals) renews(current *RunStart, x *Exchange, call *StepCall, a *capability.Answer) bool {
	r.answers = append(r.answers, pastAnswer{x.index, call, a})
	if x.write || x.Op.Tentative || current.Strict || !slices.Contains(current.Expired, x.index) {
		return false
	}
	x.expired = a
	return true
}

// renewed gives the guest the new answer to a call that renews credentials. If that call has failed, the guest gets the
// stored answer.
func (x *Exchange) renewed() {
	fresh := x.Answer
	x.recall(x.expired)
	if fresh != nil && fresh.Status < http.StatusBadRequest {
		x.Answer = fresh
		x.Err = nil
	}
}

// minCredential is the least length of a credential that is searched for, so that a short word such as "no" is not
// found in every answer.
const minCredential = 4

func (a pastAnswer) has(credential string) bool {
	escaped := strings.ReplaceAll(credential, "/", `\/`) // PHP escapes slashes in JSON
	return bytes.Contains(a.Body, []byte(credential)) || bytes.Contains(a.Body, []byte(escaped)) ||
		strings.Contains(capability.HeaderLines(a.Header), credential)
}

// sourcesOf returns the calls of earlier runs whose answers have one of the credentials.
func (r *renewals) sourcesOf(credentials []string) (calls []int) {
	for _, c := range credentials {
		for _, a := range r.answers {
			if len(c) < minCredential || !a.has(c) {
				continue
			}
			calls = append(calls, a.index)
			if a.call.Write {
				r.hint = fmt.Sprintf("an earlier run got the refused token from %s; if that call changes nothing, list it in "+
					"durable.reads, and the next run asks for a new token", withoutQuery(a.call.Target))
			}
		}
	}
	return calls
}
