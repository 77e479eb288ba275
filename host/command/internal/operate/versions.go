package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// NewVersions returns the command `versions`.
func NewVersions(g *cli.Globals) *cobra.Command {
	var version, file string
	c := &cobra.Command{
		Use: "versions JOB", Short: "List the versions of a job's handler",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completeJob(g),
		Long: "List the kept versions of a job's handler, newest first, with their runs and failures. TOKEN is the name of the\n" +
			"token that has deployed a version, or [file] for a file in the plug-in directory. Below the table are the\n" +
			"handler's plan, earlier labels, the versions of sleeping durable messages, the latest canary, and the hosts\n" +
			"that have not followed the last change.\n\n" +
			"--download writes the module of a version to JOB.wasm, and its sidecar to JOB.toml. It replaces no file, and needs\n" +
			"the role deploy. It never writes secrets, so it leaves out a sidecar that grants access.",
		Example: "  guesthand versions resize\n  guesthand versions resize --download 3 -o old/resize.wasm",
		RunE: func(c *cobra.Command, args []string) error {
			if version == "" && (file != "" || c.Flags().Changed("download")) {
				return cli.Fail(cli.ExitUsage, "", errors.New("name a version with --download, by its number, a label or its digest"))
			}
			client, err := g.RunningHost(c.Context())
			if err != nil {
				return err
			}
			if version != "" {
				return download(c.Context(), client, args[0], version, cmp.Or(file, args[0]+".wasm"), c.OutOrStdout(), g.JSON)
			}
			all, err := versionsOf(c.Context(), client, args[0])
			if err != nil {
				return err
			}
			if all.Incomplete != "" {
				fmt.Fprintf(os.Stderr, "guesthand: the counts or the hosts are incomplete: %s\n", cli.Printable(all.Incomplete))
			}
			if g.JSON {
				return cli.JSONLine(c.OutOrStdout(), all)
			}
			return printVersions(c.OutOrStdout(), all)
		},
	}
	c.Flags().StringVar(&version, "download", "", "download this `version`: a number, a label, or the beginning of a digest")
	c.Flags().StringVarP(&file, "output", "o", "", "write the module to this `file` (default JOB.wasm)")
	return c
}

func versionsOf(ctx context.Context, client *admin.Client, job string) (shipping.Versions, error) {
	all, err := client.Shipping().Versions(ctx, job)
	if errors.Is(err, deploys.ErrNoShipping) {
		return all, errOldHost
	}
	return all, err
}

func printVersions(w io.Writer, all shipping.Versions) error {
	err := cli.Table(w, "VERSION STATE DIGEST LABEL TOKEN ADDED RUNS FAILURES", func(add func(...any)) {
		for _, v := range all.Versions {
			add(v.Number, stateOfVersion(all, v.Number), cli.Short(v.Digest), cli.OrDash(v.Label), cmp.Or(v.Token, "[file]"),
				cli.Clock(v.Added), v.Runs, v.Failures)
		}
	})
	if err != nil {
		return err
	}
	below := ""
	if all.Serving == 0 {
		below += "no version serves\n"
	}
	if all.Plan != "" {
		below += cli.Printable(fmt.Sprintf("plan %s, customer %s, secrets: %s", all.Plan, all.Customer,
			cmp.Or(strings.Join(all.Secrets, ", "), "none"))) + "\n"
	}
	for _, v := range all.Versions {
		if len(v.EarlierLabels) > 0 {
			below += cli.Printable(fmt.Sprintf("version %d was also deployed as %s", v.Number, strings.Join(v.EarlierLabels, ", "))) + "\n"
		}
	}
	for _, line := range sleepers(all) {
		below += line + "\n"
	}
	if len(all.CanarySecrets) > 0 {
		below += cli.Printable("the canary has its own values for the secrets "+strings.Join(all.CanarySecrets, ", ")) + "\n"
	}
	if all.Canary != nil {
		below += canaryLine(all.Canary) + lastFailure(all.Canary) + "\n"
	}
	for _, h := range all.Hosts {
		if h.State != shipping.Ready {
			below += cli.Printable(withWhy(fmt.Sprintf("host %s: %s", h.Worker, h.State), h.Why)) + "\n"
		}
	}
	if all.FirstUse != nil {
		below += cli.Printable(all.FirstUse.String()) + "\n"
	}
	_, err = io.WriteString(w, below)
	return err
}

// sleepers returns a line for each version that does not serve, and that sleeping durable messages may go on with.
func sleepers(all shipping.Versions) (lines []string) {
	serving := digestIn(all, all.Serving)
	for _, v := range all.Versions {
		if !v.AsleepUntil.IsZero() && v.Digest != serving {
			lines = append(lines, cli.Printable(fmt.Sprintf("durable messages of %s may sleep on version %d until %s; "+
				"they go on with it if the serving version makes other calls", all.Job, v.Number, cli.Clock(v.AsleepUntil))))
		}
	}
	return lines
}

// digestIn returns the digest of a version, or "" if the job no longer has that version.
func digestIn(all shipping.Versions, number int) string {
	for _, v := range all.Versions {
		if v.Number == number {
			return v.Digest
		}
	}
	return ""
}

// noteSleepers prints the sleepers of the first jobs that have delayed messages in a list.
func noteSleepers(ctx context.Context, s host.Service, list []worker.Waiting) {
	const maxJobs = 10
	client, ok := s.(*admin.Client)
	var jobs []string
	for _, w := range list {
		if !ok || w.Delays == 0 || len(jobs) == maxJobs || slices.Contains(jobs, w.Job) {
			continue
		}
		jobs = append(jobs, w.Job)
		all, err := client.Shipping().Versions(ctx, w.Job)
		if err != nil { // the job may have no handler, or the token no right to see it; the list itself is complete
			continue
		}
		for _, line := range sleepers(all) {
			fmt.Fprintln(os.Stderr, line)
		}
	}
}

func stateOfVersion(all shipping.Versions, number int) string {
	switch {
	case number == all.Serving:
		return "serving"
	case all.Canary != nil && all.Canary.State == record.Running && number == all.Canary.Version:
		return "canary"
	case number == all.Previous:
		return "previous"
	}
	return "-"
}
