package plugindir_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// The first start of a good module takes too long, as on a busy machine. It serves later, although nothing has changed.
func TestSlowStartIsTriedAgain(t *testing.T) {
	t.Parallel()
	f := setUp(t)
	f.configure("[handlers.job]\nstart_timeout = '20ms'\n")
	f.old("job.wasm", version(t, 'A'))
	o, endless := f.options(), guest(t, "../../../sandbox/engine/testdata/init_loop")
	load := o.Load
	o.Load = func(ctx context.Context, wasm []byte, c engine.Config) (*engine.Module, error) {
		if f.loads.Load() == 0 {
			return load(ctx, endless, c)
		}
		c.StartTimeout = time.Minute
		return load(ctx, wasm, c)
	}
	f.open(o)
	if c := f.await("job", plugindir.Refused); !strings.Contains(c.Err.Error(), "start_timeout") {
		t.Errorf("refused with %q, want start_timeout as the cause", c.Err)
	}
	f.await("job", plugindir.Loaded)
	f.serves("job", "version A")
}
