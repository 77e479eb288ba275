package fields

import (
	"bytes"
	"crypto/x509"
	"encoding/csv"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

// This file has the formats in which a Finder knows the name of each value.

// member is a field of an object in JSON, or an item of an array.
type member struct {
	name     string
	from, to int // its value, with quotes or brackets
}

// membersOf lists the object or array that begins at i of valid JSON.
func membersOf(text []byte, i int) (all []member) {
	skip := func(i int) int { return len(text) - len(bytes.TrimLeft(text[i:], jsonSpace+",:")) }
	isObject := text[i] == '{'
	for i = skip(i + 1); text[i] != '}' && text[i] != ']'; {
		var m member
		if isObject {
			key := valueAt(text, i)
			m.name, i = key.Value, skip(key.To+1)
		}
		m.from, m.to = i, i+len(word.Find(text[i:]))
		if strings.IndexByte(`"{[`, text[i]) >= 0 {
			m.to = closing(text, i) + 1
		}
		all, i = append(all, m), skip(m.to)
	}
	return all
}

// inJSON returns the edits for the value that begins at i of valid JSON.
func (f *Finder) inJSON(p place, text []byte, i int) (all []Edit) {
	switch {
	case text[i] == '"':
		return f.inQuotes(p, text, i)
	case text[i] != '{' && text[i] != '[':
		return f.inNumber(p, text, valueAt(text, i))
	}
	members := membersOf(text, i)
	if slices.ContainsFunc(members, func(m member) bool { return m.name == "logprob" }) {
		return nil // this token is a part of a language model's text
	}
	holds := f.contentOf(text, members)
	for _, m := range members {
		inner := p
		if text[i] == '{' {
			inner = f.field(p, m.name)
		}
		if inner.class == ordinary && holds != nil && holds.MatchString(inner.words) {
			inner.class = secret
		}
		all = append(all, f.inJSON(inner, text, m.from)...)
	}
	return all
}

// contentOf returns the pattern for the fields that hold an object's secret, if another field says that it has one.
func (f *Finder) contentOf(text []byte, members []member) *lazy.Pattern {
	for _, m := range members {
		switch {
		case m.name == "kty":
			return jwkPrivate
		case m.name == "lease_duration": // every secret from Vault has it
			return contentName
		case m.name != "" && text[m.from] == '"' && f.isSecretLabel(m.name, string(text[m.from+1:m.to-1])):
			return contentName
		}
	}
	return nil
}

// isSecretLabel reports whether a field says that its neighbour is a secret.
func (f *Finder) isSecretLabel(name, value string) bool {
	return len(value) <= maxName && labelName.MatchString(f.field(place{}, name).words) && !strings.Contains(value, " ") &&
		(f.field(place{}, value).isSecret() || secretLabel.MatchString(value))
}

// inQuotes returns the edits for the string that begins at i.
func (f *Finder) inQuotes(p place, text []byte, i int) []Edit {
	content := text[i+1 : closing(text, i)]
	if v, ok := secrets.Unescaped(content); ok {
		return shifted(i+1, original(v, f.in(p, v.Text)))
	}
	return shifted(i+1, f.in(p, content))
}

// inNumber returns the edit for a value of JSON that has no quotes, if it is a secret.
func (f *Finder) inNumber(p place, text []byte, value Edit) []Edit {
	if value.StandIn != "0" || isHarmless(value.Value) || !p.isSecret() || !digitsName.MatchString(p.words) {
		return nil
	}
	return f.replace(p, text, value.From, value.To, "0")
}

var (
	anyName = lazy.Regexp(`%[\dA-Fa-f]{2}|[A-Za-z][\w.-]*`)
	inRedis = lazy.Regexp(`^\r\n\$\d+\r\n([^\r]*)`)
	inYAML  = lazy.Regexp(`^: [|>][+-]?\r?\n[ \t]+((?:[^\n]*\n[ \t]+)*[^\r\n]*)`)
)

// inText finds secrets in the formats of Names.inText.
func (f *Finder) inText(p place, text []byte) (all []Edit) {
	lower := lowered(text)
	done := 0         // the end of the latest value
	labelled := false // the latest label has named a secret
	for at := 0; ; {
		m := anyName.FindIndex(text[at:])
		if m == nil {
			return append(all, f.betweenFields(p, text, done, len(text))...)
		}
		from, to := at+m[0], at+m[1]
		at = to
		if to-from > maxName {
			continue
		}
		name := string(text[from:to])
		inner := f.field(p, name)
		if labelled && inner.class == ordinary && contentName.MatchString(inner.words) {
			inner.class = secret
		}
		isAttribute := inner.class == inherited && bytes.HasPrefix(text[to:], []byte("="))
		if inner.class == anyKey { // in a text, it is more often a label
			inner.class = ordinary
		}
		if isAttribute || (inner.class == ordinary && !labelName.MatchString(inner.words)) {
			continue
		}
		value, ok := valueAfter(text, lower, from, to)
		if !ok {
			continue
		}
		if inner.class == ordinary {
			labelled = f.isSecretLabel(name, value.Value)
			continue
		}
		all = append(all, f.betweenFields(p, text, done, value.From)...)
		all = append(all, f.inValue(inner, text, to, value)...)
		done, at = value.To, value.To
	}
}

// valueAfter is afterName for values that go on in further lines too.
func valueAfter(text, lower []byte, from, to int) (Edit, bool) {
	for _, form := range []*lazy.Pattern{inRedis, inYAML} {
		if m := form.FindSubmatchIndex(text[to:]); m != nil {
			return Edit{From: to + m[2], To: to + m[3]}, true
		}
	}
	e, ok := afterName(text, lower, from, to)
	if ok && bytes.Contains(text[e.From:e.To], []byte("-----BEGIN")) && !bytes.Contains(text[e.From:e.To], []byte("-----END")) {
		if key := privateKey.FindIndex(text[e.From:]); key != nil {
			e.To = max(e.To, e.From+key[1])
		}
	}
	return e, ok
}

// inValue returns the edits for a value that inText has found after the name that ends at nameEnd.
func (f *Finder) inValue(p place, text []byte, nameEnd int, value Edit) []Edit {
	content, opening := text[value.From:value.To], value.From-1
	switch {
	case text[opening] == '"' || text[opening] == '\'':
		return f.inQuotes(p, text, opening)
	case value.To < len(text) && isJSON(text[opening:value.To+1]):
		return f.inJSON(p, text[:value.To+1], opening)
	case text[nameEnd] == '"' && text[nameEnd+1] == ':' && value.StandIn == "0":
		return f.inNumber(p, text, value)
	case p.isSecret() && text[opening] == '>' && bytes.Contains(content, []byte("</")) && p.layers < maxLayers: // an element of XML with children
		p.layers++
		return shifted(value.From, f.inText(p, content))
	}
	return shifted(value.From, f.in(p, content))
}

// betweenFields returns the edits for a part of a text in which inText has found no name. It may have one with escapes.
func (f *Finder) betweenFields(p place, text []byte, from, to int) []Edit {
	text = text[from:to]
	p.class = ordinary
	all := append(f.byForm(p, text, privateKey), f.byForm(p, text, credential)...)
	for _, v := range views(text) {
		all = append(all, original(v, f.in(p, v.Text))...)
	}
	return shifted(from, Merged(all))
}

var tableHead = lazy.Regexp(`^\x{feff}?"?\w[\w .-]*"?(?:([,;|\t])"?\w[\w .-]*"?)+\r?\n`)

// inTable finds the columns of CSV that have secrets.
func (f *Finder) inTable(p place, text []byte) (all []Edit) {
	head := tableHead.FindSubmatch(text)
	if head == nil {
		return nil
	}
	lines := []int{0} // where each begins
	for line := range bytes.Lines(text) {
		lines = append(lines, lines[len(lines)-1]+len(line))
	}
	r := csv.NewReader(bytes.NewReader(text))
	r.Comma, r.LazyQuotes, r.FieldsPerRecord = rune(head[1][0]), true, -1
	names, err := r.Read()
	for err == nil { // with these options, the only error is the end of the text
		var row []string
		row, err = r.Read()
		for i, cell := range row[:min(len(row), len(names))] {
			inner := f.field(p, names[i])
			if !inner.isSecret() {
				continue
			}
			line, column := r.FieldPos(i)
			from, size := lines[line-1]+column-1, len(cell)
			if bytes.HasPrefix(text[from:], []byte(`"`)) {
				from, size = from+1, size+strings.Count(cell, `"`)
			}
			all = append(all, shifted(from, f.in(inner, text[from:min(from+size, len(text))]))...)
		}
	}
	return all
}

// inOpaque replaces a whole text whose values cannot be found, if it is a private key or has the name of a secret.
func (f *Finder) inOpaque(p place, data []byte) []Edit {
	if isMedia(data) {
		return nil
	}
	if isDERKey(data) || privateKey.Match(data) {
		return f.replace(p, data, 0, len(data), Redacted)
	}
	const shortest = len("token") // any large file has shorter names by chance
	for _, name := range anyName.FindAll(bytes.ReplaceAll(data, []byte{0}, nil), -1) {
		if len(name) < shortest || len(name) > maxName {
			continue
		}
		if inner := f.field(place{}, string(name)); inner.class == secret && !strings.HasSuffix(inner.words, "tokens") {
			return f.replace(p, data, 0, len(data), Redacted) // not under that name, which may end in a part of the value
		}
	}
	return nil
}

func isDERKey(data []byte) bool {
	_, pkcs8 := x509.ParsePKCS8PrivateKey(data)
	_, pkcs1 := x509.ParsePKCS1PrivateKey(data)
	_, sec1 := x509.ParseECPrivateKey(data)
	return slices.Contains([]error{pkcs8, pkcs1, sec1}, nil)
}
