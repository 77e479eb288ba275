package bulk

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/big"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(loopbacktest.Confine(m)) }

type counting struct {
	yields, held, maximum int
	aside                 time.Duration
}

func (c *counting) Aside(wait func() time.Duration) { c.aside += wait() }

func (c *counting) Yield()         { c.yields++ }
func (c *counting) Hold(total int) { c.held, c.maximum = total, max(c.maximum, total) }

func worker(t *testing.T, limit int) (*Worker, *counting) {
	run := new(counting)
	w := New(run, limit)
	t.Cleanup(w.Close)
	return w, run
}

func must(t *testing.T, w *Worker, request string, body []byte) []byte {
	t.Helper()
	answer, err := w.Do([]byte(request), body)
	if err != nil {
		t.Fatalf("%.40s: %v", request, err)
	}
	return bytes.Clone(answer)
}

const block = "000102030405060708090a0b0c0d0e0f"

// rfc6979 returns the key of that RFC's section A.2.5.
func rfc6979(t *testing.T, w *Worker) (info keyInfo) {
	secret := must(t, w, "decode hex", []byte("C9AFA9D845BA75166B5C215767B1D6934E50C3DB36E89B127B8A622B120F6721"))
	if err := json.Unmarshal(must(t, w, "key_import secret P-256", secret), &info); err != nil {
		t.Fatal(err)
	}
	return info
}

// If an upgrade changes these bytes, a sleeping durable run that has sent such bytes no longer replays.
func TestAnswersNeverChange(t *testing.T) {
	w, _ := worker(t, 64<<20)
	sample := sha256.Sum256([]byte("sample"))
	got := hex.EncodeToString(must(t, w, "sign "+rfc6979(t, w).Private+" sha256 ieee-p1363 ", sample[:]))
	if got != "efd48b2aacb6a8fd1140dd9cd45e81d69d2c877b56aaf991c34d0ea84eaf3716"+
		"f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8" {
		t.Errorf("ECDSA: %s", got)
	}
	var text []byte
	for i := range 9000 {
		text = fmt.Appendf(text, `{"id":%d,"sum":"%x"},`, i, i*i%9973)
	}
	all := sha256.New()
	for level := range 10 {
		for _, size := range []int{0, 100, 5000, len(text)} {
			all.Write(must(t, w, fmt.Sprintf("deflate %d 15 1 ", level), text[:size]))
			all.Write(must(t, w, fmt.Sprintf("deflate %d 15 0 %x", level, text[:999]), text[:size]))
		}
	}
	if got := hex.EncodeToString(all.Sum(nil)[:16]); got != "d304d012ff0ea53c25e158ceef1d0326" {
		t.Errorf("deflate: %s", got)
	}
}

func TestLongWorkChecksTheDeadline(t *testing.T) {
	w, run := worker(t, 64<<20)
	must(t, w, "inflate_open 1 raw ", nil)
	for _, request := range []string{"hash md5 ", "hmac sha1 ", "crc32 0", "adler32 1", "pbkdf2 sha1   3000 20",
		"aes " + block + "  encrypt", "gcm_part " + block + " 00 0", "deflate 1 15 1 ", "inflate 1 more 1",
		"encode hex", "encode utf8", "decode hex", "decode base64", "decode latin1"} {
		unit := "aaaaa"
		if strings.HasPrefix(request, "inflate") {
			unit = "\x00\x00\x00\xff\xff" // an empty block
		}
		run.yields = 0
		if must(t, w, request, bytes.Repeat([]byte(unit), 2*piece)); run.yields < 10 {
			t.Errorf("%s: %d checks", request, run.yields)
		}
	}
}

func TestBounds(t *testing.T) {
	const limit = 2 << 20
	w, run := worker(t, limit)
	zeros := make([]byte, 2*limit)
	bomb := must(t, w, "deflate 6 15 1 ", zeros)
	must(t, w, "inflate_open 0 raw ", nil)
	n := big.NewInt(3)
	huge, err := asn1.Marshal([]*big.Int{new(big.Int), n, n, n, new(big.Int).Lsh(n, 60_000), n})
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		request string
		body    []byte
		want    string
	}{
		{"inflate 0 last 99999999", bomb, "memory of 2 MiB"},
		{"encode hex", zeros, "memory of 2 MiB"},
		{"deflate 0 15 1 ", zeros, "memory of 2 MiB"},
		{"pbkdf2 sha1   1 99999999", nil, "memory of 2 MiB"},
		{"scrypt   16384 8 1 32", nil, "memory of 2 MiB"},
		{"scrypt   1048576 8 1 32", nil, "up to 2^20"},
		{"key_import der ", huge, "over 8192 bits"},
		{"hmac sha1 " + string(zeros), nil, "128 KiB"},
		{"aes_ctr " + block + " " + block + " 1 0", zeros[:33], "enough of them"},
		{"inflate 7 last 1", nil, "closed"},
		{"argon2", nil, `"argon2"`},
	} {
		if _, err := w.Do([]byte(tc.request), tc.body); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%.30q: %v", tc.request, err)
		}
	}
	must(t, w, "inflate_close 0", nil)
	if w.Release(); run.held != 0 {
		t.Errorf("%d bytes are still held", run.held)
	}
	for id := 0; err == nil && id < 100; id++ {
		_, err = w.Do(fmt.Appendf(nil, "inflate_open %d gzip ", id), nil)
	}
	if err == nil || run.maximum != limit {
		t.Errorf("100 streams: %v, %d bytes", err, run.maximum)
	}
}

// The library panics at many wrong sizes. A guest must get an error instead.
func TestOddArguments(t *testing.T) {
	w, run := worker(t, 4<<20)
	key := rfc6979(t, w)
	squeezed := must(t, w, "hash sha3-256 ", nil)
	squeezed[len(squeezed)-1] = 1
	choices := map[byte][]string{
		'b': {"", "0", "00", block, block, block[:24], hex.EncodeToString(squeezed)},
		'n': {"0", "1", "2", "12", "15", "16", "129", "-1"},
		'h': {"md5", "sha256", "sha3-256", ""},
		'k': {key.Private, key.Public, "3000"},
		'w': strings.Split("encrypt pss ieee-p1363 pem der jwk raw secret P-256 Ed25519 auto last atob utf8 utf16le ", " "),
	}
	bodies := []string{"", "\xed", block, `{"kty":"RSA","n":"AQ","e":"AQ","d":"AQ"}`, `{"kty":"EC","crv":"P-256"}`}
	for name, f := range functions {
		random := rand.New(rand.NewPCG(1, 2))
		for range 500 {
			request := name
			for _, kind := range []byte(f.params) {
				request += " " + choices[kind][random.IntN(len(choices[kind]))]
			}
			answer, err := w.Do([]byte(request), []byte(bodies[random.IntN(len(bodies))]))
			if err == nil && len(answer) > run.held+1024 {
				t.Errorf("%s: %d bytes that nothing has counted", request, len(answer))
			}
		}
	}
}

// Garbage on the heap is in no run's account, so it would take the host over its memory.
func TestLargeAnswersLeaveNoGarbage(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a space is on the heap")
	}
	w, run := worker(t, 64<<20)
	text := bytes.Repeat([]byte("0123456789"), 2<<20)
	packed := must(t, w, "deflate 1 15 1 ", text)
	must(t, w, "inflate_open 0 raw ", nil)
	for request, body := range map[string][]byte{"inflate 0 last 99999999": packed, "decode latin1": text} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, err := w.Do([]byte(request), body)
		runtime.ReadMemStats(&after)
		if err != nil || !bytes.Equal(got, text) || run.held < len(text) {
			t.Errorf("%s: %d bytes, %d held, %v; want the text of %d", request, len(got), run.held, err, len(text))
		}
		if heap := after.TotalAlloc - before.TotalAlloc; heap > 8<<20 {
			t.Errorf("%s took %d bytes of the heap, want under 8 MiB", request, heap)
		}
		if w.Release(); w.large != nil {
			t.Errorf("%s: the answer outlasts Release", request)
		}
	}
}

func TestCloseStale(t *testing.T) {
	w, _ := worker(t, 2*keptStreams*inflaterSize)
	for id := range 3 * keptStreams {
		must(t, w, fmt.Sprintf("inflate_open %d raw ", id), nil)
		must(t, w, "inflate 0 more 1", nil)
		w.CloseStale()
	}
	if len(w.inflaters) != keptStreams {
		t.Errorf("%d streams are open, want %d", len(w.inflaters), keptStreams)
	}
}

// A run has a thread while it computes, and may have none or another one at its next call.
func TestStreamOutlastsTheThreadOfItsRun(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	if _, err := z.Write(make([]byte, 1<<20)); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	w, run := worker(t, 8<<20)
	runtime.LockOSThread()
	must(t, w, "inflate_open 1 gzip ", nil)
	runtime.UnlockOSThread()
	if got := must(t, w, "inflate 1 end 2000000", packed.Bytes()); len(got) != 1<<20 || run.aside == 0 {
		t.Errorf("got %d bytes, and the run is charged %v; want 1 MiB, and some time", len(got), run.aside)
	}
}
