package bench

import (
	"bufio"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// postHandler is the default handler with --wait. It posts its payload to config.url.
//
//go:embed handlers/post.wasm
var postHandler []byte

// NewAnswer returns a hidden command: a slow server for a benchmark. It is another process, so that its CPU time does
// not count as the host's.
func NewAnswer() *cobra.Command {
	var servers int
	c := &cobra.Command{
		Use: "answer DURATION", Short: "Answer the requests of a benchmark after a while", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			wait, err := time.ParseDuration(args[0])
			if err != nil {
				return err
			}
			return answer(c.OutOrStdout(), c.InOrStdin(), wait, servers)
		},
	}
	c.Flags().IntVar(&servers, "servers", 1, "listen on this many ports")
	return c
}

// answer prints the addresses of its servers, and serves until in ends.
func answer(out io.Writer, in io.Reader, wait time.Duration, servers int) (err error) {
	server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // it fails only if the client is gone
		time.Sleep(wait)
		w.WriteHeader(http.StatusNoContent)
	})}
	served := make(chan error)
	for range servers {
		l, failed := net.Listen("tcp", "127.0.0.1:0")
		if failed != nil {
			return failed
		}
		go func() { served <- server.Serve(l) }()
		defer func() {
			err = errors.Join(err, server.Close())
			if ended := <-served; !errors.Is(ended, http.ErrServerClosed) {
				err = errors.Join(err, ended)
			}
		}()
		if _, err := fmt.Fprintln(out, l.Addr()); err != nil {
			return err
		}
	}
	_, err = io.Copy(io.Discard, in)
	return err
}

// serve starts the slow server and lets the handler send requests to it. The caller must call stop.
func (b *plan) serve() (stop func() error, err error) {
	c := cli.OwnProcess("answer", b.waits.String())
	c.Stderr = os.Stderr
	in, err := c.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.Start(); err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	stop = func() error { return errors.Join(in.Close(), c.Wait()) }
	line, err := bufio.NewReader(out).ReadString('\n')
	if err == nil {
		err = b.allow("http://" + strings.TrimSpace(line))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start the server: %w", err), stop())
	}
	return stop, nil
}

// allow gives the handler the server's URL, and the permission to use it.
func (b *plan) allow(url string) error {
	target, err := egress.ParseTarget(url)
	if err != nil {
		return err
	}
	h := &b.config.Limits.Default
	if own, ok := b.config.Handlers[b.job]; ok && own.HTTP != nil {
		h = &own
		defer func() { b.config.Handlers[b.job] = own }()
	}
	grants := config.DefaultHTTP()
	if h.HTTP != nil {
		grants = *h.HTTP
	}
	grants.Allow = append(slices.Clone(grants.Allow), target)
	grants.Private = append(slices.Clone(grants.Private), netip.MustParsePrefix("127.0.0.1/32"))
	h.HTTP = &grants
	values := maps.Clone(b.config.Limits.Default.Config)
	if values == nil {
		values = map[string]string{}
	}
	values["url"] = url
	b.config.Limits.Default.Config = values
	if own := b.config.Handlers[b.job].Config; own != nil {
		own["url"] = url // else the benchmark would flood the real server
	}
	return nil
}
