package author

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
)

func TestBuildLog(t *testing.T) {
	var got strings.Builder
	log := slog.New(buildLog{plainLog{w: &got}, new(sync.Map)}).With("job", "a")
	log.Info("the script's own line")
	log.Info(leftOutPreparation + ": a")
	log.Info(leftOutPreparation + ": a")
	log.Warn("b")
	if want := "INFO " + leftOutPreparation + ": a\nWARN b\n"; got.String() != want {
		t.Errorf("the log is %q, want %q", &got, want)
	}
}
