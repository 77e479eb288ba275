package membership_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// The keys and values in these tests are format 1. A change that makes them fail needs a new format
// (docs/reference/compatibility.md).

func putAll(t *testing.T, b drivers.Bucket, pairs ...string) {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if err := b.Put(t.Context(), []byte(pair[0]), []byte(pair[1]), 0); err != nil {
			t.Fatal(err)
		}
	}
}

func valueOf(t *testing.T, b drivers.Bucket, key string) string {
	t.Helper()
	value, err := b.Get(t.Context(), []byte(key))
	if err != nil {
		t.Fatalf("%s: %v", key, err)
	}
	return string(value)
}

func TestStoredValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hosts = `{"hosts":[{"id":"old","name":"Old"},{"id":"new","name":"new"}],`
		b := openBucket(t)
		putAll(t, b, "board", `{"hosts":[{"id":"old","name":"Old"}],"state":{"a":1}}`, "host.old", `{}`)
		m := join(t, b, "new")
		synctest.Wait()
		if board := valueOf(t, b, "board"); board != hosts+`"state":{"a":1}}` || m.shared() != `{"a":1}` {
			t.Errorf("board %s, shared state %s", board, m.shared())
		}
		if entry := valueOf(t, b, "host.new"); entry != `{"name":"new"}` {
			t.Errorf("entry %s", entry)
		}

		putAll(t, b, "question.1", `"hello "`, "question.2", `{"format":2}`,
			"board", hosts+`"questions":[{"id":"1","from":"old"},{"id":"2","from":"old"}]}`)
		if err := m.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		packed, one := bytes.CutPrefix([]byte(valueOf(t, b, "answer.1.new.0")), []byte("1\n"))
		z, err := gzip.NewReader(bytes.NewReader(packed))
		if !one || err != nil {
			t.Fatalf("answer %q: %v", packed, err)
		}
		if answer, err := io.ReadAll(z); err != nil || string(answer) != "\"hello new\"\n" {
			t.Errorf("answer %q, %v", answer, err)
		}
		if answer := valueOf(t, b, "answer.2.new.0"); answer != "0\n" {
			t.Errorf("the answer to a newer question is %q, want none", answer)
		}
	})
}

func TestNewerBoardIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const board = `{"format":2,"state":{"a":1}}`
		b := openBucket(t)
		putAll(t, b, "board", board)
		m := join(t, b, "new")
		time.Sleep(time.Minute)
		err := m.Share(t.Context(), func(json.RawMessage) (json.RawMessage, error) { return json.RawMessage(`{}`), nil })
		var newer *stored.NewerError
		if !errors.As(err, &newer) || valueOf(t, b, "board") != board || m.shared() != "" {
			t.Errorf("error %v, board %s, shared state %q", err, valueOf(t, b, "board"), m.shared())
		}
	})
}

// A host with a newer entry is listed, without what the entry says.
func TestNewerEntryIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openBucket(t)
		putAll(t, b, "board", `{"hosts":[{"id":"later","name":"Later"}]}`, "host.later", `{"format":2,"running":"many"}`)
		answers, err := join(t, b, "new").Ask(t.Context(), "hello")
		if err != nil || len(answers) != 1 || answers[0].Name != "Later" || string(answers[0].Entry) != "{}" {
			t.Errorf("answers %+v, %v", answers, err)
		}
	})
}
