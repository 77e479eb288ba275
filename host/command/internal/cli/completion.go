package cli

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// CompleteNames lets the shell complete queues and jobs, for all commands that take them.
func (g *Globals) CompleteNames(c *cobra.Command) {
	if strings.Contains(c.Use, " QUEUE") {
		c.ValidArgsFunction = g.names
	}
	for _, sub := range c.Commands() {
		g.CompleteNames(sub)
	}
}

func (g *Globals) names(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	queues := len(args) == 0
	if !queues && (len(args) > 1 || !strings.HasSuffix(cmd.Use, " JOB")) {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return g.namesOf(cmd, queues)
}

// CompleteJob lets the shell complete the only argument of a command as a job.
func (g *Globals) CompleteJob(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return g.namesOf(cmd, false)
}

// namesOf returns the names of the queues, or else those of the jobs.
func (g *Globals) namesOf(cmd *cobra.Command, queues bool) ([]string, cobra.ShellCompDirective) {
	c, err := g.Load()
	switch {
	case err != nil:
		return g.namesOfHost(cmd.Context(), queues)
	case queues:
		return slices.Sorted(maps.Keys(c.Queues)), cobra.ShellCompDirectiveNoFileComp
	}
	return Jobs(c), cobra.ShellCompDirectiveNoFileComp
}

// namesOfHost asks the running host, because the configuration cannot be read without its secrets.
func (g *Globals) namesOfHost(ctx context.Context, queues bool) (names []string, _ cobra.ShellCompDirective) {
	s, done, err := g.Connect(ctx)
	if err != nil { // the command itself will report it
		return nil, cobra.ShellCompDirectiveError
	}
	defer done()
	if !queues {
		handlers, err := s.Handlers(ctx)
		for _, h := range handlers {
			names = append(names, h.Job)
		}
		return names, directive(err)
	}
	all, err := s.Queues(ctx)
	for _, q := range all {
		names = append(names, q.Queue)
	}
	return names, directive(err)
}

func directive(err error) cobra.ShellCompDirective {
	if err != nil {
		return cobra.ShellCompDirectiveError
	}
	return cobra.ShellCompDirectiveNoFileComp
}

// Jobs returns the names of the modules in the plug-in directory, and of the deployed jobs. It leaves out what it cannot read.
func Jobs(c *config.Config) (names []string) {
	deployed, _ := shipping.Deployed(context.Background(), c)
	for job, a := range deployed {
		if a.Read != nil {
			names = append(names, job)
		}
	}
	files, _ := os.ReadDir(c.Plugins)
	for _, f := range files {
		if job, ok := strings.CutSuffix(f.Name(), ".wasm"); ok && config.ValidJob(job) && deployed[job] == nil {
			names = append(names, job)
		}
	}
	slices.Sort(names)
	return names
}
