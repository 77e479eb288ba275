package operate

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// deployFlags are the flags of deploy.
type deployFlags struct {
	UploadFlags
	job, label, timeout string
	strict              bool
	canary              canaryFlags
}

// NewDeploy returns the command `deploy`.
func NewDeploy(g *cli.Globals, builder Builder) *cobra.Command {
	var f deployFlags
	c := &cobra.Command{
		Use: "deploy m.wasm", Short: "Give a module or its source to a running host, and wait until it serves",
		Args: cobra.ExactArgs(1),
		Long: "Give a module to a running host as the newest version of its job, and wait until it serves. The settings in\n" +
			"m.toml go with it, if that file exists. With handlers = true under [store], the version reaches all hosts.\n" +
			"The exit status is 1 if a host refuses the module; then the old version keeps serving there. A host elsewhere\n" +
			"accepts modules only from a token with the role deploy, or with deploy = true under [admin].\n\n" +
			"The file can also be source in JavaScript, TypeScript, Python or Go. It is then built first, as by guesthand build.\n\n" +
			"With --canary, the version first gets a share of the messages. A message that fails there goes to the old\n" +
			"version at once. The exit status is 0 when the canary has taken over, and 1 when it is rolled back.\n\n" +
			"With --plan, the handler belongs to a customer, and m.toml may allow servers, within [plans.NAME] of the hosts.\n" +
			"Later deploys keep its plan, its customer and the secrets that they do not replace.",
		Example: `  guesthand deploy resize.ts
  guesthand deploy resize.wasm --canary 10% --label v2.1
  guesthand deploy acme-sync.wasm --plan basic --customer acme --secret API_KEY
  guesthand deploy build/resize.wasm --host https://worker.example.com:7070`,
		RunE: func(c *cobra.Command, args []string) error { return f.run(c, g, args[0]) },
	}
	flags := c.Flags()
	flags.SortFlags = false // the common ones come first
	flags.StringVar(&f.job, "job", "", "the `job`'s name (default the file's, without its extension)")
	flags.StringVar(&f.label, "label", "", "a `text` that names the version (default the git commit, except with --root)")
	flags.StringVar(&f.timeout, "timeout", changeTimeout, "the longest `duration` to wait; a canary has "+canaryTimeout+" unless you set it")
	flags.BoolVar(&f.strict, "strict", false, "refuse, and not only warn, if the module seems to need a grant or a secret that the job lacks")
	f.canary.add(c)
	f.Add(c, builder)
	return c
}

func (f deployFlags) run(c *cobra.Command, g *cli.Globals, file string) error {
	canary, err := f.canary.rules(c)
	if err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	up, err := f.Open(c, g, f.job, file)
	if err != nil {
		return err
	}
	defer up.Close()
	u, sidecar := up.Upload, up.SidecarFile
	u.Label, u.Canary = f.label, canary
	if !c.Flags().Changed("label") && !c.Flags().Changed("root") { // git would run the filters that other people's source names
		u.Label = commitOf(c.Context(), file)
	}
	if u.Canary != nil && !c.Flags().Changed("timeout") {
		f.timeout = canaryTimeout
	}
	return withRollout(c.Context(), g, u.Job, f.timeout, func(ctx context.Context, r *rollout) error {
		if f.job == "" {
			r.warnOfName(ctx, file)
		}
		if err := r.checkNeeds(ctx, g, f.builder, up, f.strict); err != nil {
			return err
		}
		if sidecar != "" {
			r.note("sending the settings in %s", sidecar)
		}
		change, err := r.send(ctx, u, up.file)
		r.warn(change)
		switch {
		case err != nil:
			return err
		case change.Canary != "":
			err = r.followCanary(ctx, change.Canary, change.Version)
		case change.Version != 0:
			if u.Canary != nil && change.Warning == "" {
				r.note("this version serves already, so it does not need a canary")
			}
			err = r.awaitHosts(ctx, change.Version)
		}
		if s, _ := r.status(ctx); err == nil && s.NoImage != "" { // without the status, only this note is missing
			r.note("%s", s.NoImage)
		}
		return r.report(ctx, g, c.OutOrStdout(), err)
	})
}

func jobOfFile(file string) string { return strings.TrimSuffix(filepath.Base(file), ".wasm") }

// Deploy is the deploy of `dev`. It sends no settings, and waits only for the host that it talks to. It returns the module's
// digest once that host serves the module.
func Deploy(ctx context.Context, g *cli.Globals, file string) (digest string, err error) {
	module, err := bounded.Module.Open(file)
	if err != nil {
		return "", err
	}
	defer module.Close() // only read from
	u := shipping.Upload{Job: jobOfFile(file), Label: commitOf(ctx, file)}
	err = withRollout(ctx, g, u.Job, changeTimeout, func(ctx context.Context, r *rollout) error {
		r.firstHostOnly = true
		change, err := r.send(ctx, u, module)
		digest = change.Digest
		if err != nil || change.Version == 0 {
			return err
		}
		return r.awaitHosts(ctx, change.Version)
	})
	return digest, err
}

// send gives a version to the host. If the host keeps no versions, send waits until the module serves there, and the Version of
// the result is 0.
func (r *rollout) send(ctx context.Context, u shipping.Upload, module *os.File) (shipping.Change, error) {
	u.Module = module
	change, err := r.client.Shipping().Deploy(ctx, u)
	switch {
	case err == nil:
		return change, nil
	case !errors.Is(err, deploys.ErrNoShipping):
		return change, r.explain(ctx, err)
	case u.Plan != "" || u.Customer != "" || len(u.Secrets) > 0:
		return change, cli.Fail(cli.ExitNotFine, "upgrade guesthand on the host", fmt.Errorf("nothing was deployed: %w, and has no plans", err))
	case u.Canary != nil:
		return change, cli.Fail(cli.ExitNotFine, "upgrade guesthand on the host, or deploy without --canary",
			fmt.Errorf("nothing was deployed: %w, so it cannot run a canary", err))
	}
	if u.Label != "" || u.Sidecar != nil {
		r.note("%v, so the label and the settings are not sent", err)
	}
	digest, err := r.putModule(ctx, module.Name())
	r.seen.Versions = []shipping.Version{{Digest: digest}} // for the report
	return shipping.Change{Job: r.job, Digest: digest}, err
}

// putModule deploys to a host that keeps no versions, and waits until the host has loaded or refused the module.
func (r *rollout) putModule(ctx context.Context, file string) (digest string, err error) {
	module, err := bounded.Module.Open(file) // the first request may have read a part
	if err != nil {
		return "", err
	}
	defer module.Close() // only read from
	sum := sha256.New()
	if err := r.client.DeployFrom(ctx, r.job, io.TeeReader(module, sum)); err != nil {
		return "", r.explain(ctx, err)
	}
	digest = hex.EncodeToString(sum.Sum(nil))
	for clock.Sleep(ctx, deployTick) {
		all, err := r.client.Handlers(ctx)
		if err != nil && ctx.Err() == nil {
			return "", err
		}
		for _, s := range all {
			switch {
			case s.Job != r.job || s.Pending:
			case s.Digest == digest && s.Error == "":
				return digest, nil
			case s.RefusedDigest == digest:
				return "", cli.Fail(cli.ExitNotFine, keeps(s), fmt.Errorf("the host refuses %s: %s", r.job, s.Error))
			}
		}
	}
	return "", cli.Fail(cli.ExitNotFine, "guesthand check shows what is wrong with the plug-ins",
		fmt.Errorf("%s did not serve %s %s", r.job, cli.Short(digest), r.stoppedWhy(ctx)))
}
