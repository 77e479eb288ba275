package egress

import (
	"bufio"
	"compress/flate"
	"compress/zlib"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/base/gunzip"
)

// negotiate sets a request's Accept-Encoding. It reports whether the response is for decode.
func (s Style) negotiate(req *http.Request) (decodes bool) {
	const name = "Accept-Encoding"
	h := req.Header
	asked := h.Get(name)
	mayCompress := asked == "" && h.Get("Range") == "" && req.Method != http.MethodHead
	switch {
	case s == Plain && mayCompress && cputime.AccountIn(req.Context()) != nil: // net/http's decompression cannot be measured
		req.Header = h.Clone()
		req.Header.Set(name, "gzip")
		return true
	case s == Raw && asked == "": // otherwise net/http asks for gzip
		h.Set(name, "identity")
	case s == Web && !strings.EqualFold(asked, "identity"):
		if strings.Contains(asked, "br") || strings.Contains(asked, "zstd") || strings.Contains(asked, "*") {
			h.Set(name, "gzip, deflate")
		}
		if mayCompress {
			req.Header = h.Clone()       // records keep the guest's map
			req.Header.Set(name, "gzip") // net/http would ask the same, but then decode by its own, stricter rules
		}
		return true
	}
	return false
}

// maxCodings bounds the memory of a response's decoders.
const maxCodings = 5

// decode lets a response's body be read without its Content-Encoding. An unknown one stays, as in browsers.
func decode(ctx context.Context, res *http.Response) error {
	stated := strings.ToLower(strings.Join(res.Header["Content-Encoding"], ","))
	if stated == "" || bodiless(res) || res.StatusCode == http.StatusPartialContent {
		return nil
	}
	codings := strings.Split(strings.ReplaceAll(stated, " ", ""), ",")
	if len(codings) > maxCodings || slices.Contains(codings, "br") || slices.Contains(codings, "zstd") {
		return fmt.Errorf("%w: the host cannot decode the Content-Encoding of %s, only gzip and deflate; "+
			"send Accept-Encoding: identity to get the bytes as they are", ErrUnavailable, res.Request.URL.Host)
	}
	body := res.Body
	for _, coding := range slices.Backward(codings) {
		if coding != "gzip" && coding != "x-gzip" && coding != "deflate" {
			return nil
		}
		body = &decoder{ReadCloser: body, coding: coding, ended: ctx.Err, account: cputime.AccountIn(ctx)}
	}
	res.Body, res.ContentLength = body, -1
	without(res.Header, []string{"Content-Encoding", "Content-Length"})
	return nil
}

// decoder begins at its first Read, because a stream's first bytes may come long after its headers.
type decoder struct {
	io.ReadCloser
	coding string
	plain  io.Reader
	ended  func() error // returns an error when the request is over

	account *cputime.Account // may be nil
	meter   cputime.Meter
}

var errCostly = fmt.Errorf("%w: decompressing the responses takes more processor time than the run has (cpu)", ErrTooLarge)

// beginWork and endWork enclose the decoder's own computing, without its waits for the server.
func (d *decoder) beginWork() {
	if d.account != nil {
		d.meter.Start(time.Now())
	}
}

func (d *decoder) endWork() {
	if d.account != nil {
		d.meter.Stop(time.Now())
		d.account.Add(d.meter.Used())
		d.meter = cputime.Meter{}
	}
}

// packedSource is a decoder as the source of its compressed bytes.
type packedSource decoder

// Read checks the bounds, because nested codings can make a few bytes from the server expand for hours without any output.
func (s *packedSource) Read(p []byte) (int, error) {
	d := (*decoder)(s)
	d.endWork()
	defer d.beginWork()
	if d.account != nil && d.account.Spent() {
		return 0, errCostly
	}
	if err := d.ended(); err != nil {
		return 0, err
	}
	return d.ReadCloser.Read(p)
}

func (d *decoder) Read(p []byte) (int, error) {
	d.beginWork()
	defer d.endWork()
	if d.plain == nil {
		plain, err := d.open()
		if err != nil {
			return 0, err
		}
		d.plain = plain
	}
	return d.plain.Read(p)
}

func (d *decoder) open() (io.Reader, error) {
	packed := bufio.NewReader((*packedSource)(d))
	first, err := packed.Peek(1)
	switch {
	case err != nil:
		return nil, err
	case d.coding != "deflate":
		return gunzip.NewReader(packed), nil
	case first[0]&0x0f == 8: // zlib's header, which some servers leave out
		return zlib.NewReader(packed)
	}
	return flate.NewReader(packed), nil
}
