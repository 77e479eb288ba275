package python

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// unread reports whether a data file is only for translators, browsers or documentation. With these files, a module
// would be too large for `deploy`.
func unread(m guest.PythonModule) bool {
	switch {
	case m.Name != "":
		return false
	case strings.HasPrefix(m.File, "django/"):
		return path.Ext(m.File) == ".po" || strings.Contains(m.File, "/static/")
	}
	return strings.HasPrefix(m.File, "botocore/data/") && strings.HasPrefix(path.Base(m.File), "examples-")
}

// shrink packs botocore's description of a service of AWS, most of which is documentation. All services stay, because
// a handler may choose one at run time.
func (b *builder) shrink(m *guest.PythonModule) error {
	file, packed := strings.CutSuffix(m.File, ".gz")
	base := path.Base(file)
	if !b.botocoreUnzips || base != "service-2.json" && base != "endpoint-rule-set-1.json" {
		return nil
	}
	// No file name has the first byte, so the cache cannot give this result for a source of Python.
	small, err := b.compiler.cached(append([]byte{0}, m.Source...), func() ([]byte, error) {
		text := m.Source
		if packed {
			r, err := gzip.NewReader(bytes.NewReader(text))
			if err != nil {
				return nil, err
			}
			if text, err = io.ReadAll(r); err != nil {
				return nil, err
			}
		}
		var out bytes.Buffer
		w := gzip.NewWriter(&out)
		_, err := w.Write(withoutDocumentation(text))
		err = errors.Join(err, w.Close())
		return out.Bytes(), err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", m.File, err)
	}
	m.File = file + ".gz"
	m.Source = small
	return nil
}

// withoutDocumentation returns JSON without its white space, and with an empty text for each "documentation". It keeps
// the order of keys, which is the order of a request's XML.
func withoutDocumentation(text []byte) (out []byte) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case ' ', '\t', '\r', '\n':
		case '"':
			start := i
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
			if bytes.HasSuffix(out, []byte(`"documentation":`)) {
				out = append(out, `""`...)
			} else {
				out = append(out, text[start:min(i+1, len(text))]...)
			}
		default:
			out = append(out, text[i])
		}
	}
	return out
}
