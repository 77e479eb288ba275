package python

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// withoutUnused drops the data files that no job reads. Django's files for browsers keep their names, because a job that
// renders a page may look for one.
func withoutUnused(modules []guest.PythonModule) []guest.PythonModule {
	for i, m := range modules {
		if m.Name == "" && strings.HasPrefix(m.File, "django/") && strings.Contains(m.File, "/static/") {
			modules[i] = leftOut(m, "collect Django's static files, and grant their folder")
		}
	}
	return slices.DeleteFunc(modules, isUnused)
}

// isUnused reports whether a package's data file serves only translators or documentation. With these files, a
// module would be too large for `deploy`.
func isUnused(m guest.PythonModule) bool {
	switch {
	case m.Name != "":
		return false
	case strings.HasPrefix(m.File, "django/"):
		return path.Ext(m.File) == ".po"
	}
	return strings.HasPrefix(m.File, "botocore/data/") && strings.HasPrefix(path.Base(m.File), "examples-")
}

// readsPackedServices reports whether a package is a version of botocore that can read its service descriptions from .json.gz.
func readsPackedServices(modules []guest.PythonModule) bool {
	return slices.ContainsFunc(modules, func(m guest.PythonModule) bool {
		return m.Name == "botocore.loaders" && bytes.Contains(m.Source, []byte(".json.gz"))
	})
}

// shrink removes the documentation from botocore's description of an AWS service, and compresses the rest. It leaves other
// files alone. The module keeps all services, because a handler may choose a service at run time.
func (c *compiler) shrink(ctx context.Context, m *guest.PythonModule) error {
	file, packed := strings.CutSuffix(m.File, ".gz")
	base := path.Base(file)
	if base != "service-2.json" && base != "endpoint-rule-set-1.json" {
		return nil
	}
	// The cache key of a source file begins with the file's name. No name begins with a zero byte, so the keys cannot
	// collide.
	small, err := c.cache.get(ctx, append([]byte{0}, m.Source...), func() ([]byte, error) {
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

// withoutDocumentation returns JSON without white space, and with an empty string as the value of each key "documentation".
// It keeps the order of the keys, because botocore writes the XML of a request in that order.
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
