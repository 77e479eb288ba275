package gunzip_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/gunzip"
)

func pack(t *testing.T, text string, header gzip.Header) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Header = header
	_, err := io.WriteString(w, text)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func unpack(packed string) ([]byte, error) {
	return io.ReadAll(gunzip.NewReader(bufio.NewReader(strings.NewReader(packed))))
}

func TestRead(t *testing.T) {
	long := strings.Repeat("x", 60_000)
	a := pack(t, "a", gzip.Header{})
	head := []byte(a[:3] + "\x02" + a[4:10])
	summed := string(binary.LittleEndian.AppendUint16(head, uint16(crc32.ChecksumIEEE(head))))
	for name, tc := range map[string]struct {
		packed, want string
		err          error
	}{
		"long header":         {a + pack(t, "b", gzip.Header{Name: long, Comment: long, Extra: []byte(long)}), "ab", nil},
		"empty member":        {a + pack(t, "", gzip.Header{}) + a, "aa", nil},
		"padding":             {a + "\x00\x00", "a", nil},
		"only padding":        {"\x00\x00", "", gzip.ErrHeader},
		"garbage":             {a + "x", "a", gzip.ErrHeader},
		"sum of header":       {summed + a[10:], "a", nil},
		"wrong sum of header": {string(head) + "xx" + a[10:], "", gzip.ErrHeader},
		"wrong sum":           {a[:len(a)-8] + "xxxx" + a[len(a)-4:], "a", gzip.ErrChecksum},
		"wrong size":          {a[:len(a)-1] + "x", "a", gzip.ErrChecksum},
	} {
		if got, err := unpack(tc.packed); string(got) != tc.want || err != tc.err {
			t.Errorf("%s: read %q, %v; want %q, %v", name, got, err, tc.want, tc.err)
		}
	}
}

func TestCutAnywhere(t *testing.T) {
	whole := pack(t, "text", gzip.Header{Name: "name", Comment: "comment", Extra: []byte("extra")})
	for n := range len(whole) {
		if _, err := unpack(whole[:n]); err != io.ErrUnexpectedEOF {
			t.Errorf("%d of %d bytes: %v, want %v", n, len(whole), err, io.ErrUnexpectedEOF)
		}
	}
}
