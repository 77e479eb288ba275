package cli

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestPayloadBound(t *testing.T) {
	file := filepath.Join(t.TempDir(), "payload")
	for _, tt := range []struct {
		size  int
		bound Bound
		want  error
	}{
		{maxForAPI, nil, nil},
		{maxForAPI + 1, ForAPI, errTooLarge},
		{maxForAPI + 1, ForHandlers, nil},
		{1<<30 + 1, ForHandlers, errTooLarge},
	} {
		if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, int64(tt.size))); err != nil {
			t.Fatal(err)
		}
		if b, err := ReadPayload(t.Context(), "@"+file, tt.bound); !errors.Is(err, tt.want) || err == nil && len(b) != tt.size {
			t.Errorf("%d bytes: read %d, %v", tt.size, len(b), err)
		}
	}
}
