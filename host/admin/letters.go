package admin

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// A page of dead letters ends when their bytes reach a pagePart of the host's memory, or else fullPage.
	pagePart = 64
	fullPage = 32 << 20
	// payloadStep is how many bytes of a payload are encoded at a time.
	payloadStep = 32 << 10
)

// inTurn bounds how many requests hold dead letters in memory at a time.
func (s *Server) inTurn(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		done, err := s.letterTurns.Take(r.Context())
		if err != nil {
			s.fail(w, statusOf(err), err)
			return
		}
		defer done()
		next(w, r)
	}
}

// answerLetters answers with the value that around makes of the letters.
func (s *Server) answerLetters(w http.ResponseWriter, letters []drivers.DeadLetter, around func([]drivers.DeadLetter) any) {
	write, err := encodeLetters(letters, around, maskFor(w))
	if err != nil {
		s.fail(w, http.StatusInternalServerError, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if err := write(w); err != nil {
		s.log.Debug("could not send an answer", "error", err)
	}
}

// encodeLetters returns a function that writes around(letters) as a json.Encoder does. But an Encoder holds several copies of each
// payload, which escapes can make six times as large. So it encodes only the rest, and the payloads are filled in on the way.
// mask, which may be nil, rewrites that rest.
func encodeLetters(letters []drivers.DeadLetter, around func([]drivers.DeadLetter) any, mask func([]byte) ([]byte, error)) (
	write func(io.Writer) error, err error) {
	bare := slices.Clone(letters)
	for i := range bare {
		bare[i].Payload = nil
	}
	text, err := json.Marshal(around(bare))
	if err == nil && mask != nil {
		text, err = mask(text)
	}
	if err != nil {
		return nil, fmt.Errorf("write dead letters as JSON: %w", err)
	}
	// No string can contain the gap, because its quotes would be escaped. A header of this name has an array.
	parts := bytes.SplitN(text, []byte(`"payload":""`), len(letters)+1)
	return func(w io.Writer) error {
		out := bufio.NewWriter(w) // it keeps the first error for Flush
		for i, part := range parts[:len(parts)-1] {
			out.Write(part)
			if err := writePayload(out, letters[i].Payload); err != nil {
				return err
			}
		}
		out.Write(parts[len(parts)-1])
		out.WriteByte('\n')
		return out.Flush()
	}, nil
}

// writePayload writes the field that drivers.DeadLetter.MarshalJSON has for a payload.
func writePayload(out *bufio.Writer, payload []byte) error {
	if !utf8.Valid(payload) {
		out.WriteString(`"payload_base64":"`)
		encoder := base64.NewEncoder(base64.StdEncoding, out)
		_, err := encoder.Write(payload)
		return errors.Join(err, encoder.Close(), out.WriteByte('"'))
	}
	out.WriteString(`"payload":"`)
	for len(payload) > 0 {
		n := min(payloadStep, len(payload))
		for n < len(payload) && !utf8.RuneStart(payload[n]) {
			n++
		}
		quoted, err := json.Marshal(string(payload[:n]))
		if err != nil {
			return err
		}
		if _, err := out.Write(quoted[1 : len(quoted)-1]); err != nil {
			return err
		}
		payload = payload[n:]
	}
	return out.WriteByte('"')
}
