package seal_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
)

var key = seal.Key("sixteen or more characters")

// format1 is the text "<run>" under the name "a". Never change it.
const format1 = `{"value":"\u003crun\u003e","mac":"6dd6448cb1944640b60526d3221e80ce919ea42bcaf3b2a084cd62a6ddf25ec4"}`

func TestSeal(t *testing.T) {
	text, err := key.Marshal("a", "<run>")
	if want := strings.TrimSuffix(format1, "}") + `,"key":"ec3e3dbe"}`; err != nil || string(text) != want {
		t.Fatalf("Marshal() = %s, %v, want %s", text, err, want)
	}
	var got string
	if err := key.Unmarshal("a", []byte(format1), &got); err != nil || got != "<run>" {
		t.Errorf("Unmarshal() = %q, %v, want what was sealed", got, err)
	}
	for what, err := range map[string]error{
		"another key":   seal.Key("another key").Unmarshal("a", text, &got),
		"another name":  key.Unmarshal("b", text, &got),
		"another value": key.Unmarshal("a", bytes.Replace(text, []byte("run"), []byte("ran"), 1), &got),
		"no seal":       key.Unmarshal("a", []byte(`{"value":"run"}`), &got),
		"no JSON":       key.Unmarshal("a", []byte("run"), &got),
	} {
		if !errors.Is(err, seal.ErrForeign) {
			t.Errorf("Unmarshal() with %s failed with %v, want ErrForeign", what, err)
		}
	}
}

func TestNewerFormat(t *testing.T) {
	text, err := key.Marshal("a", map[string]int{"format": 2})
	if err == nil {
		err = key.Unmarshal("a", text, new(any))
	}
	if !errors.As(err, new(*stored.NewerError)) {
		t.Errorf("Unmarshal() of format 2 failed with %v, want a NewerError", err)
	}
}
