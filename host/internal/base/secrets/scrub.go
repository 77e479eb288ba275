package secrets

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"net/url"
	"slices"
	"strings"
)

const (
	// fragment is the length from which a part of a secret counts, such as a line of a key, or what a cut has left.
	fragment = 16
	// layers is how many layers of escapes are undone, as for a URL in JSON in JSON.
	layers = 3
	// maxPlaces bounds the work for a secret that repeats itself.
	maxPlaces = 8
)

// Scrubber takes secrets out of texts for people: logs, errors and what the page shows. Unlike a Set, it cannot put them
// back, and so it can find more: any escapes, Base64, hexadecimal digits, and fragments. Secrets under 6 bytes stay.
//
// A nil Scrubber has no secrets. Its methods may be called concurrently.
type Scrubber struct {
	// places has enough pieces of each spelling that every fragment contains one.
	places map[[shortest]byte][]place
	begins [1 << 16 / 64]uint64 // a bit for the first two bytes of each piece; most text needs no look at places
}

// place is a position in a spelling of a secret.
type place struct {
	spelling, mark string
	at             int
}

// NewScrubber returns a scrubber for secrets that are given by their names.
func NewScrubber(all ...map[string]string) *Scrubber {
	var s *Scrubber
	for _, values := range all {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			for _, spelling := range spellings(values[name]) {
				if s == nil {
					s = &Scrubber{places: map[[shortest]byte][]place{}}
				}
				s.add(spelling, "[secret."+name+"]")
			}
		}
	}
	return s
}

func (s *Scrubber) add(spelling, mark string) {
	for at := 0; at+shortest <= len(spelling); at += fragment - shortest + 1 {
		piece := [shortest]byte([]byte(spelling[at : at+shortest]))
		if at == 0 || len(s.places[piece]) < maxPlaces {
			s.places[piece] = append(s.places[piece], place{spelling, mark, at})
			s.begins[int(piece[0])<<2|int(piece[1])>>6] |= 1 << (piece[1] & 63)
		}
	}
}

// spellings returns the forms of a secret that are not escapes, and those of a password within it.
func spellings(secret string) (all []string) {
	parts := []string{secret, strings.TrimSpace(secret)}
	if _, token, ok := strings.Cut(secret, " "); ok && !strings.ContainsAny(token, " \n") { // Bearer TOKEN
		parts = append(parts, token)
	}
	if u, err := url.Parse(secret); err == nil {
		password, _ := u.User.Password()
		parts = append(parts, password)
	}
	for _, part := range parts {
		if len(part) < shortest {
			continue
		}
		digits := hex.EncodeToString([]byte(part))
		all = append(all, part, strings.ReplaceAll(part, " ", "+"), digits, strings.ToUpper(digits))
		for before := range 3 { // Base64 depends on how many bytes come before, as in USER:PASSWORD
			for _, alphabet := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
				text := alphabet.EncodeToString([]byte("  "[:before] + part))
				all = append(all, text[(8*before+5)/6:8*(before+len(part))/6]) // the letters that only the secret decides
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// found is a secret in a text.
type found struct {
	from, to int
	mark     string
	whole    bool
}

// Bytes returns a text with [secret.NAME] in the place of each secret. It does not change the text.
func (s *Scrubber) Bytes(text []byte) []byte { return s.replace(text, false) }

// Whole is Bytes for data that a program reads. It leaves fragments, such as the server's name from a secret URL.
func (s *Scrubber) Whole(data []byte) []byte { return s.replace(data, true) }

func (s *Scrubber) replace(text []byte, onlyWhole bool) []byte {
	if s == nil {
		return text
	}
	all := s.findOrdered(text, onlyWhole)
	if len(all) == 0 {
		return text
	}
	var out []byte
	done := 0
	for _, f := range all {
		if f.from >= done {
			out = append(append(out, text[done:f.from]...), f.mark...)
		}
		done = max(done, f.to)
	}
	return append(out, text[done:]...)
}

// String is Bytes for a string.
func (s *Scrubber) String(text string) string {
	if s == nil {
		return text
	}
	return string(s.Bytes([]byte(text)))
}

// Err returns an error whose text has no secrets. errors.Is and errors.As still find what err wraps.
func (s *Scrubber) Err(err error) error {
	if s == nil || err == nil {
		return err
	}
	text := err.Error()
	if clean := s.String(text); clean != text {
		return &scrubbedError{clean, err}
	}
	return err
}

type scrubbedError struct {
	text  string
	cause error
}

func (e *scrubbedError) Error() string { return e.text }
func (e *scrubbedError) Unwrap() error { return e.cause }

// Head returns the scrubbed start of a text that the caller will cut to limit bytes. It reads a little further, so that
// the cut cannot leave a part of a secret that is too short to be found.
func (s *Scrubber) Head(text []byte, limit int) []byte {
	const margin = 1 << 10
	if len(text) <= limit+margin || s == nil {
		return s.Bytes(text)
	}
	head := s.Bytes(text[:limit+margin])
	return head[:max(0, len(head)-fragment)]
}

func (s *Scrubber) findOrdered(text []byte, onlyWhole bool) []found {
	all := s.find(text, onlyWhole, layers)
	slices.SortFunc(all, func(a, b found) int { return cmp.Or(a.from-b.from, b.to-a.to, cmp.Compare(a.mark, b.mark)) })
	return all
}

func (s *Scrubber) find(text []byte, onlyWhole bool, layers int) (all []found) {
	for i := 0; i+shortest <= len(text); i++ {
		if s.begins[int(text[i])<<2|int(text[i+1])>>6]&(1<<(text[i+1]&63)) == 0 {
			continue
		}
		end := 0
		for _, p := range s.places[[shortest]byte(text[i:])] {
			if onlyWhole && p.at > 0 { // a whole secret is found by its first piece
				continue
			}
			if f := p.around(text, i); f.whole || !onlyWhole && f.to-f.from >= fragment {
				all, end = append(all, f), max(end, f.to)
			}
		}
		i = max(i, end-fragment) // another secret may begin within this one
	}
	if layers == 0 {
		return all
	}
	for _, v := range Views(text) {
		for _, f := range s.find(v.Text, onlyWhole, layers-1) {
			f.from, f.to = v.Original(f.from, f.to)
			all = append(all, f)
		}
	}
	return all
}

// around returns how far a text agrees with the spelling, on both sides of i.
func (p place) around(text []byte, i int) found {
	before, after := 0, 0
	for before < min(i, p.at) && text[i-before-1] == p.spelling[p.at-before-1] {
		before++
	}
	for after < min(len(text)-i, len(p.spelling)-p.at) && text[i+after] == p.spelling[p.at+after] {
		after++
	}
	return found{i - before, i + after, p.mark, before+after == len(p.spelling)}
}
