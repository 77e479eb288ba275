package fields

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

const (
	// maxLayers is how deep a Finder searches texts in texts. A deeper text is replaced whole if it names a secret.
	maxLayers = 6
	// maxName is the length of the longest word of a text that can be a name.
	maxName = 255
	// longSecret is the length from which a value is not an ordinary word by chance.
	longSecret = 16
	// hexStandIn takes the place of the bytes that a tape of SQL has under the key $hex.
	hexStandIn = "00"
)

// Finder finds the secrets of one run that no setting lists, by the patterns of their names and by their form. Unlike Names, it
// keeps the keys, numbers and dates inside a secret, so that a handler can still read the text.
type Finder struct {
	keep   map[string]bool   // by squeezed name
	names  map[string]place  // what each name says by itself, because the patterns are slow
	fields map[string]string // by each value that was found, the name of its field
	found  map[string]bool   // the names of the fields that were replaced
	passed Passed
	stays  [][]byte // the values of the kept fields
	// learning is true while the Finder reads a text that is not stored.
	learning bool
}

// NewFinder returns a Finder that leaves the named fields alone, in any spelling.
func NewFinder(keep []string) *Finder {
	f := &Finder{keep: map[string]bool{}, names: map[string]place{}, fields: map[string]string{}, found: map[string]bool{}}
	for _, name := range keep {
		f.keep[squeezed(name)] = true
	}
	return f
}

// Found returns the sorted names of the fields for which there were edits.
func (f *Finder) Found() []string { return slices.Sorted(maps.Keys(f.found)) }

// Edits returns the edits for the value of a field, in order and without overlaps. A whole body needs a name too.
func (f *Finder) Edits(name string, text []byte) []Edit { return f.in(f.field(place{}, name), text) }

// Learn notes the secrets in a text that is not stored, such as a request, because an answer may repeat them.
func (f *Finder) Learn(name string, text []byte) {
	f.learning = true
	f.Edits(name, text)
	f.learning = false
}

// Copies returns the edits for the places at which the secrets so far stand under other names.
func (f *Finder) Copies(text []byte) []Edit {
	return f.passed.edits(text, func(e Edit) bool {
		if bytes.HasPrefix(text[e.To:], []byte(`":`)) { // a key that equals a weak password
			return true
		}
		value := text[e.From:e.To]
		if slices.ContainsFunc(f.stays, func(kept []byte) bool { return bytes.Contains(kept, value) }) {
			return true
		}
		if name, ok := f.fields[string(value)]; ok {
			f.found[name] = true
		}
		return false
	})
}

// InPath replaces the secrets so far in a URL: short ones if they are a whole segment, and long ones everywhere.
func (f *Finder) InPath(target string) string {
	if target == "" { // each member of a cohort comes without one, and may have added a secret
		return ""
	}
	for _, value := range slices.Sorted(maps.Keys(f.fields)) {
		if len(value) >= longSecret {
			target = strings.ReplaceAll(target, value, Redacted)
		}
	}
	segments := strings.Split(target, "/")
	for i, segment := range segments {
		value, _, _ := strings.Cut(segment, "?")
		if _, known := f.fields[formDecoded([]byte(value))]; known {
			segments[i] = Redacted + segment[len(value):]
		}
	}
	return strings.Join(segments, "/")
}

// IsSecret reports whether a name is that of a secret.
func IsSecret(name string) bool { return classOf(spelled(name)) == secret }

// place is where a text stands.
type place struct {
	name   string // of the field that a list for people shows
	words  string // the innermost name, as spelled returns it
	class  class
	layers int
}

func (p place) isSecret() bool { return p.class >= inherited }

// field returns the place of a field of the text at p.
func (f *Finder) field(p place, name string) place {
	inner, known := f.names[name]
	if !known {
		inner = place{name: name, words: spelled(name)}
		inner.class = classOf(inner.words)
		f.names[name] = inner
	}
	inner.layers = p.layers
	words := inner.words
	switch {
	case p.class == kept || f.keep[strings.ReplaceAll(words, "_", "")]:
		inner.class = kept
	case words == "token" && classOf(p.words+"_token") == paging:
		inner.class = paging
	case inner.class != ordinary:
	case strings.HasPrefix(name, "[") && slices.ContainsFunc(strings.Split(name, "]["), IsSecret): // any of these columns of SQL
		inner.class = secret
	case (p.class == secret || p.class == inherited) && !aboutName.MatchString(words):
		inner.name, inner.class = p.name, inherited
	case strings.HasSuffix(words, "_key") && !plainKeyName.MatchString(words):
		inner.class = someKey
	case strings.TrimRight(words, "_0123456789") == "key":
		inner.class = anyKey
	}
	return inner
}

// in returns the edits for a text of any format.
func (f *Finder) in(p place, text []byte) []Edit {
	switch p.layers++; {
	case len(text) == 0:
		return nil
	case p.class == kept:
		if !f.learning {
			f.stays = append(f.stays, text)
		}
		return nil
	case p.class == paging:
		return f.byForm(p, text, privateKey)
	case p.layers > maxLayers && !p.isSecret():
		return f.inOpaque(p, text)
	case p.layers <= maxLayers && isJSON(text):
		return f.inJSON(p, text, len(text)-len(bytes.TrimLeft(text, jsonSpace)))
	case p.isSecret(), p.class == someKey && looksRandom(text), p.class == anyKey && bareKey.Match(text) && looksRandom(text):
		return f.inSecret(p, text)
	}
	switch plain, packing, ok := Unpack(text, ""); {
	case !ok:
		return f.Unreadable(p.name, text)
	case packing != nil:
		if all := f.in(p, plain); len(all) > 0 {
			return []Edit{{To: len(text), StandIn: string(packing.Pack(Apply(plain, all)))}}
		}
		return nil
	case isBinary(text):
		return f.inOpaque(p, text)
	}
	if all := Merged(append(f.inText(p, text), f.inTable(p, text)...)); len(all) > 0 {
		return all
	}
	return inBase64(text, func(plain []byte) []Edit { return f.in(p, plain) })
}

// Unreadable returns the edit for a text that cannot be searched, unless its name is kept.
func (f *Finder) Unreadable(name string, text []byte) []Edit {
	if p := f.field(place{}, name); p.class != kept {
		return f.replace(p, text, 0, len(text), Redacted)
	}
	return nil
}

func isJSON(text []byte) bool {
	text = bytes.TrimLeft(text, jsonSpace)
	return len(text) > 0 && strings.IndexByte(`{["`, text[0]) >= 0 && json.Valid(text)
}

// inSecret replaces the value of a secret. If that is JSON in another encoding, it replaces only the strings of the JSON.
func (f *Finder) inSecret(p place, text []byte) []Edit {
	if v, ok := firstView(text, isJSON); ok && p.layers < maxLayers {
		return original(v, f.in(p, v.Text))
	}
	wasJSON := false
	all := inBase64(text, func(plain []byte) []Edit {
		if wasJSON = isJSON(plain) && p.layers < maxLayers; wasJSON {
			return f.in(p, plain)
		}
		return nil
	})
	standIn := Redacted
	switch {
	case wasJSON || isHarmless(string(text)):
		return all
	case p.words == "hex":
		standIn = hexStandIn
	case decimal.Match(text) && (strings.Contains(spelled(p.name), "tokens") || bytes.Contains(text, []byte("."))): // a count or a price
		return nil
	case decimal.Match(text):
		standIn = "0"
	}
	return f.replace(p, text, 0, len(text), standIn)
}

// views returns a text without each kind of escapes that it has.
func views(text []byte) []secrets.View {
	all := secrets.Views(text)
	if v, ok := secrets.WithoutEntities(text); ok {
		all = append(all, v)
	}
	return all
}

func firstView(text []byte, fits func([]byte) bool) (secrets.View, bool) {
	for _, v := range views(text) {
		if fits(v.Text) {
			return v, true
		}
	}
	return secrets.View{}, false
}

// byForm replaces what a pattern finds.
func (f *Finder) byForm(p place, text []byte, form *lazy.Pattern) (all []Edit) {
	for _, m := range form.FindAllSubmatchIndex(text, -1) {
		i := 2 + slices.IndexFunc(m[2:], func(at int) bool { return at >= 0 })
		if !isHarmless(string(text[m[i]:m[i+1]])) {
			all = append(all, f.replace(p, text, m[i], m[i+1], Redacted)...)
		}
	}
	return all
}

// replace returns the edit for a secret, and notes the secret.
func (f *Finder) replace(p place, text []byte, from, to int, standIn string) []Edit {
	e := Edit{from, to, standIn, string(text[from:to])}
	if f.learning && p.class != secret { // a request's SecretId is only a name, and the payload may have it too
		return nil
	}
	if !f.learning {
		f.found[p.name] = true
	}
	f.fields[e.Value] = p.name
	isWord := len(e.Value) < longSecret && (standIn == "0" || !strings.ContainsAny(e.Value, "0123456789"))
	if p.class == secret || !isWord { // the other parts of a secret may be words like "postgres", which stand everywhere
		f.passed.Note(e)
	}
	return []Edit{e}
}

// shifted returns the edits for a part of a text that begins at from, as edits for the text.
func shifted(from int, all []Edit) []Edit {
	for i := range all {
		all[i].From += from
		all[i].To += from
	}
	return all
}
