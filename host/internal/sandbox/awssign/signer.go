package awssign

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/smithy-go/encoding/httpbinding"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

const hashHeader = "X-Amz-Content-Sha256"

// Signer signs the requests of one handler. It implements egress.Signer.
type Signer struct {
	grant   *Grant
	maxBody int
	v4      *v4.Signer
	keys    keys
}

// New returns a signer. It looks for credentials at its first request. maxBody is the largest streamed body, in bytes,
// that it holds in order to hash it.
func New(g *Grant, maxBody int) *Signer {
	return &Signer{grant: g, maxBody: maxBody, v4: v4.NewSigner()}
}

// scope returns the service and region for which a request is signed with the placeholder; "" if it is not.
func scope(req *http.Request) (service, region string) {
	rest, ok := strings.CutPrefix(req.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential="+placeholder+"/")
	if parts := strings.SplitN(rest, "/", 4); ok && len(parts) == 4 { // DATE/REGION/SERVICE/aws4_request
		return parts[2], parts[1]
	}
	return "", ""
}

func refused(format string, args ...any) error {
	return fmt.Errorf("%w: %s", egress.ErrNotGranted, fmt.Sprintf(format, args...))
}

// Signs implements egress.Signer. Only a header can ask for a signature: a URL may come from anybody's message.
func (s *Signer) Signs(req *http.Request, server egress.Target) (bool, error) {
	if strings.Contains(req.URL.RawQuery, "="+placeholder) {
		return false, refused("the URL is presigned with the placeholder of http.aws; presigning needs a key in secrets")
	}
	if !strings.Contains(req.Header.Get("Authorization"), placeholder) {
		return false, nil
	}
	switch service, region := scope(req); {
	case req.Response != nil:
		return false, refused("http.aws does not sign a request that follows a redirect")
	case service == "":
		return false, refused("http.aws signs only with Signature Version 4 (AWS4-HMAC-SHA256)")
	case !slices.Contains(s.grant.Services, service):
		return false, refused("the service %.64q is not in http.aws.services", service)
	case !slices.Contains(s.grant.Regions, region):
		return false, refused("the region %.64q is not in http.aws.regions", region)
	case !s.grant.serves(server, service, region):
		return false, refused("%s is not known as a server of %s in %s; if it is one, add it to http.aws.servers",
			server, service, region)
	case strings.HasPrefix(req.Header.Get(hashHeader), "STREAMING-AWS4-"):
		return false, refused("http.aws cannot sign each chunk of a body; let the client send an unsigned payload")
	}
	if _, err := url.ParseQuery(req.URL.RawQuery); err != nil { // the SDK would leave out what it cannot read
		return false, fmt.Errorf("%w: http.aws cannot sign a query with a bare ; or %%", egress.ErrMalformed)
	}
	return true, nil
}

// Sign implements egress.Signer.
func (s *Signer) Sign(req *http.Request) (hide func(*http.Response) error, err error) {
	service, region := scope(req)
	hash, err := s.payloadHash(req, service)
	if err != nil {
		return nil, err
	}
	key, err := s.keys.get(req.Context(), s.grant)
	if err != nil {
		return nil, fmt.Errorf("the host has no credentials for http.aws: %w", err)
	}
	if service == "s3" {
		req.Header.Set(hashHeader, hash)
	}
	req.Header.Del("X-Amz-Security-Token")
	req.Header.Set("Accept-Encoding", "identity")                    // redact must be able to read an error
	if service == "s3" && req.Header.Get("X-Amz-Account-Id") == "" { // with it, the path is one of S3 Control, and no key
		defer func(sent string) { req.URL.Opaque = sent }(req.URL.Opaque)
		req.URL.Opaque = "//" + req.URL.Host + objectPath(req.URL)
	}
	err = s.v4.SignHTTP(req.Context(), key, req, hash, service, region, time.Now(), func(o *v4.SignerOptions) {
		o.DisableURIPathEscaping = service == "s3" || strings.HasPrefix(service, "s3-") // the others escape twice
	})
	return func(res *http.Response) error { return redact(res, key) }, err
}

// objectPath returns the path whose signature S3 checks. S3 decodes the key, with + as a space, and encodes it again.
func objectPath(u *url.URL) string {
	sent, _, _ := strings.Cut(u.RequestURI(), "?")
	key, err := url.QueryUnescape(sent)
	if err != nil { // S3 will say what is wrong with it
		return sent
	}
	return httpbinding.EscapePath(key, false)
}

// payloadHash returns what stands for the body in the signature. The guest's own value will do, since AWS checks it.
func (s *Signer) payloadHash(req *http.Request, service string) (string, error) {
	if stated := req.Header.Get(hashHeader); stated != "" {
		return stated, nil
	}
	if streamed := req.GetBody == nil && req.Body != nil && req.Body != http.NoBody; streamed {
		if service == "s3" {
			return "UNSIGNED-PAYLOAD", nil
		}
		if err := s.hold(req); err != nil {
			return "", err
		}
	}
	sum := sha256.New()
	if req.GetBody != nil {
		body, err := req.GetBody()
		if err != nil {
			return "", err
		}
		_, err = io.Copy(sum, body)
		if err := errors.Join(err, body.Close()); err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// hold reads a streamed body into memory.
func (s *Signer) hold(req *http.Request) error {
	stream := req.Body
	stop := context.AfterFunc(req.Context(), func() { _ = stream.Close() }) // the read then reports the failure
	defer stop()
	data, err := io.ReadAll(io.LimitReader(stream, int64(s.maxBody)+1))
	if err != nil {
		return cmp.Or(req.Context().Err(), err)
	}
	if len(data) > s.maxBody {
		return fmt.Errorf("%w: the signature needs the whole body, which is over %d bytes (http.request)",
			egress.ErrTooLarge, s.maxBody)
	}
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
	req.Body = io.NopCloser(bytes.NewReader(data))
	req.ContentLength = int64(len(data))
	return stream.Close()
}
