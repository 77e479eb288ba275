package records_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestTranscriptHidesTokensInFormsAndURLs(t *testing.T) {
	call := engine.OutsideCall{Target: "https://example.com/?access_token=s3cret", Body: []byte("refresh_token=s3cret&a=b")}
	got := records.Transcribe(engine.Record{Calls: []engine.OutsideCall{call}}, config.Handler{}).Calls[0]
	if got.Target != "https://example.com/?access_token=redacted" || got.Request != "refresh_token=redacted&a=b" {
		t.Errorf("%+v", got)
	}
}
