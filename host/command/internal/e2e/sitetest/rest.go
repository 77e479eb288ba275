package sitetest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Restless says why the test does not end at rest; see resttest.Check.Restless. It holds for all sites of the test.
func (s *Site) Restless(reason string, aspects ...resttest.Aspect) {
	resttest.Of(s.T).Restless(reason, aspects...)
}

// ExpectError allows the errors in the logs of the test's hosts that contain one of the texts.
func (s *Site) ExpectError(texts ...string) { resttest.Of(s.T).ExpectError(texts...) }

// ExpectOutage allows the errors that hosts log while the test keeps their broker away.
func (s *Site) ExpectOutage() { resttest.Of(s.T).ExpectOutage() }

// watch gives a host to the check for rest.
func (s *Site) watch(p *Process) {
	if p.rest.Hosts() > 0 {
		p.rest.Restless("only a census, after a minute or more, corrects what several hosts have counted", resttest.Bytes)
	}
	p.rest.ExpectError("context deadline exceeded", "i/o timeout", "nats: timeout") // a stall of the machine can cause these
	var dialed *admin.Client                                                        // one, because each client keeps a connection open
	p.rest.Watch(resttest.Host{Name: fmt.Sprint("with the process id ", p.Cmd.Process.Pid), Log: p.All, Service: func() (resttest.Service, error) {
		if !p.answers() {
			return nil, nil
		}
		if dialed == nil {
			var err error
			if dialed, err = admin.DialSocket(context.Background(), cli.SocketPath(filepath.Join(s.Dir, "data"))); err != nil {
				return nil, err
			}
		}
		return restClient{dialed}, nil
	}})
}

// answers reports whether the host runs, and the test has neither suspended it nor told it to stop.
func (p *Process) answers() bool {
	select {
	case <-p.Done:
		return false
	default:
		return !p.suspended.Load() && !p.stopping.Load()
	}
}

// cutOff tells the check for rest that the host was killed or suspended in the middle of its work.
func (p *Process) cutOff() {
	if p.rest != nil {
		p.rest.Restless("the ledger of a host that was cut off lacks its last runs", resttest.Unfinished, resttest.Trees)
		p.rest.Restless("the others would wait seconds for its count; they still must hold nothing", resttest.Running)
		p.rest.ExpectOutage() // its requests have timed out, or it was a part of the others' broker
	}
}

// restClient is a client that reports a missing ledger as a host does.
type restClient struct{ *admin.Client }

func (c restClient) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	rows, err := c.Client.Runs(ctx, f)
	if refused, ok := errors.AsType[*admin.RemoteError](err); ok && refused.Status == http.StatusConflict {
		return nil, host.ErrNoLedger
	}
	return rows, err
}
