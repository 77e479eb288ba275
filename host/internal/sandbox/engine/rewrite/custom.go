package rewrite

import "github.com/guesthand/guesthand/host/internal/base/wasmsection"

// WithSection returns a copy of the module or component whose only custom section of that name has the given data. If data is nil, it
// has none.
func WithSection(wasm []byte, name string, data []byte) ([]byte, error) {
	secs, err := splitAny(wasm)
	if err != nil {
		return nil, err
	}
	out := append(make([]byte, 0, len(wasm)), wasm[:len(Header)]...)
	for _, s := range secs {
		if s.id != secCustom || s.reader().name() != name {
			out = append(out, s.raw...)
		}
	}
	if data == nil {
		return out, nil
	}
	return wasmsection.Append(out, name, data), nil
}
