package celery_test

import (
	"bytes"
	"compress/zlib"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/celery"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestCompression(t *testing.T) {
	deflated := func(body []byte) []byte {
		var b bytes.Buffer
		w := zlib.NewWriter(&b)
		_, err := w.Write(body)
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		method string
		body   []byte
		want   string
	}{
		{"application/x-gzip", deflated([]byte("tea")), "tea"},
		{"application/zstd", encoder.EncodeAll([]byte("tea"), nil), "tea"},
		{"application/x-gzip", deflated([]byte("tea"))[:8], "decompress the task: unexpected EOF"},
		{"application/x-gzip", deflated(make([]byte, celery.MaxBody+1)), "decompress the task: it is over the limit of 16 MiB"},
		{"application/x-lzma", nil, `decompress the task: "application/x-lzma" is not supported`},
	} {
		got, _, err := celery.Read(drivers.Header{"task": {"t"}, "compression": {tc.method}}, celery.ContentType, tc.body)
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.HasPrefix(string(got), tc.want) {
			t.Errorf("Read(%s) = %.80q, want %q", tc.method, got, tc.want)
		}
	}
}

func TestValuesCannotSetHeadersOfHost(t *testing.T) {
	raw, err := celery.Wrap(drivers.Message{ID: "m", Job: "t",
		Headers: drivers.Header{celery.Values: {`{"dry":false,"Guesthand-Id":"other"}`}}}, "q")
	if err != nil {
		t.Fatal(err)
	}
	m, err := celery.Unwrap(raw)
	if values, _ := m.Headers.Get(celery.Values); err != nil || m.ID != "m" || values != `{"dry":false}` {
		t.Errorf("Unwrap() = id %q, values %s, error %v; want the id m and only dry", m.ID, values, err)
	}
}
