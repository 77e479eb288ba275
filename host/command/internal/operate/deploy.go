package operate

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/plugindir"
)

// deployTick is the interval at which deploy asks whether the new version serves.
const deployTick = 50 * time.Millisecond

// NewDeploy returns the command `deploy`.
func NewDeploy(g *cli.Globals) *cobra.Command {
	var job, timeout string
	c := &cobra.Command{
		Use: "deploy m.wasm", Short: "Give a module to a running host, and wait until it serves",
		Args: cobra.ExactArgs(1),
		Long: "Give a module to a running host as the newest version of its job, and wait until it serves. The exit status\n" +
			"is 1 if the host refuses the module; then the old version keeps serving. A host elsewhere accepts modules\n" +
			"only if its configuration has deploy = true under [admin].",
		Example: `  guesthand deploy resize.wasm
  guesthand deploy build/resize.wasm --host https://worker.example.com:7070`,
		RunE: func(c *cobra.Command, args []string) error {
			longest, err := cli.Positive("timeout", timeout)
			if err != nil {
				return err
			}
			if job == "" {
				job = strings.TrimSuffix(filepath.Base(args[0]), ".wasm")
			}
			module, err := bounded.Module.Open(args[0])
			if err != nil {
				return cli.Fail(cli.ExitUsage, "", err)
			}
			defer module.Close() // only read from
			s, err := Deploy(c.Context(), g.InProject(), job, module, longest)
			if err != nil {
				return err
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), s)
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "%s serves %s\n", job, cli.Short(s.Digest))
			return err
		},
	}
	c.Flags().StringVar(&job, "job", "", "the `job`'s name (default the file's, without .wasm)")
	c.Flags().StringVar(&timeout, "timeout", "5m", "the longest `duration` to wait")
	return c
}

// Deploy returns the state of the job once the module serves it.
func Deploy(ctx context.Context, g *cli.Globals, job string, module io.Reader, longest time.Duration) (
	s plugindir.Status, err error) {
	client, err := g.RunningHost(ctx)
	if err != nil {
		return s, err
	}
	sum := sha256.New()
	if err := client.DeployFrom(ctx, job, io.TeeReader(module, sum)); err != nil {
		return s, err
	}
	return awaitVersion(ctx, client, job, hex.EncodeToString(sum.Sum(nil)), longest)
}

// awaitVersion waits until the host has loaded or refused the version with this digest.
func awaitVersion(ctx context.Context, c *admin.Client, job, digest string, longest time.Duration) (
	s plugindir.Status, err error) {
	for end := time.Now().Add(longest); time.Now().Before(end); {
		all, err := c.Handlers(ctx)
		if err != nil {
			return s, err
		}
		for _, s = range all {
			switch {
			case s.Job != job || s.Pending:
			case s.Digest == digest && s.Error == "":
				return s, nil
			case s.RefusedDigest == digest:
				return s, cli.Fail(cli.ExitNotFine, keeps(s), fmt.Errorf("the host refuses %s: %s", job, s.Error))
			}
		}
		if !cli.SleepFor(ctx, deployTick) {
			return s, ctx.Err()
		}
	}
	return s, cli.Fail(cli.ExitNotFine, "guesthand check shows what is wrong with the plug-ins",
		fmt.Errorf("%s does not serve %s after %s", job, cli.Short(digest), longest))
}

// keeps says which version serves after a refusal.
func keeps(s plugindir.Status) string {
	if s.Digest == "" {
		return ""
	}
	return "the old version " + cli.Short(s.Digest) + " keeps serving"
}
