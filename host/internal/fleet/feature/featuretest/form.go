package featuretest

import (
	"bytes"
	"mime/multipart"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// Form sends a request whose body is a form, as deploys have it. parts are names and contents in turn.
func (c Client) Form(request string, parts ...string) Answer {
	c.t.Helper()
	var body bytes.Buffer
	w := multipart.NewWriter(&body)
	for part := range slices.Chunk(parts, 2) {
		checktest.OK(c.t, "writing the form", w.WriteField(part[0], part[1]))
	}
	checktest.OK(c.t, "closing the form", w.Close())
	return c.Call(request, body.Bytes(), "Content-Type", w.FormDataContentType())
}
