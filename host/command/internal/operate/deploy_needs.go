package operate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// This file warns before a deploy of what will not work.

// Needs is what a module seems to use.
type Needs struct {
	Keys      []string // of [handlers.JOB]
	Secrets   []string
	Variables []string // each is either a secret or in config
	servers   []egress.Target
}

// grantLines has an example of each grant, for the job's table.
var grantLines = map[string]string{
	"http": `http = { allow = ["SERVER"] }`, "kv": "kv = {}", "send": `send = ["QUEUE/JOB"]`, "durable": "durable = true",
	"sql": `sql = "DATABASE"`, "tcp": `tcp = { allow = ["SERVER:PORT"] }`, folders.Key: `folders = { read = ["FOLDER"] }`,
}

// grantsOf returns the keys of grantLines that a handler has.
func grantsOf(h config.Handler) (keys []string) {
	has := map[string]bool{"http": h.HTTP != nil, "kv": h.KV != nil, "send": len(h.Send) > 0, "durable": h.Durable != nil,
		folders.Key: h.Grants[folders.Key] != nil}
	for _, k := range builtin.All {
		has[k.Key] = has[k.Key] || h.Grants[k.Key] != nil
	}
	maps.DeleteFunc(has, func(_ string, granted bool) bool { return !granted })
	return slices.Sorted(maps.Keys(has))
}

// addTested adds what the project's tests give to the handler. Only that shows the secrets of a compiled module, and any servers.
func (n *Needs) addTested(h config.Handler) {
	n.Keys = append(n.Keys, grantsOf(h)...)
	n.Secrets = slices.AppendSeq(n.Secrets, maps.Keys(h.Secrets))
	if h.HTTP != nil {
		n.servers = h.HTTP.Allow
	}
}

// beyond returns the needs that a handler does not meet.
func (n Needs) beyond(h config.Handler) (lacks Needs) {
	without := func(names []string, has func(string) bool) []string {
		return slices.Compact(slices.Sorted(slices.Values(slices.DeleteFunc(slices.Clone(names), has))))
	}
	lacks.Keys = without(n.Keys, func(key string) bool { return slices.Contains(grantsOf(h), key) })
	variables := without(n.Variables, func(name string) bool { _, ok := h.Config[name]; return ok })
	lacks.Secrets = without(append(variables, n.Secrets...), func(name string) bool { _, ok := h.Secrets[name]; return ok })
	lacks.servers = slices.DeleteFunc(slices.Clone(n.servers), func(t egress.Target) bool {
		return h.HTTP != nil && slices.ContainsFunc(h.HTTP.Allow, func(allowed egress.Target) bool { return allowed == t || allowed.Allows(t) })
	})
	return lacks
}

// lines returns the settings that would meet the needs.
func (n Needs) lines() (lines []string) {
	var servers []string
	for _, t := range n.servers {
		servers = append(servers, fmt.Sprintf("%q", t))
	}
	if servers != nil {
		lines = append(lines, "http = { allow = ["+strings.Join(servers, ", ")+"] }")
	}
	for _, key := range n.Keys {
		if key != "http" || servers == nil {
			lines = append(lines, grantLines[key])
		}
	}
	var secrets []string
	for _, name := range n.Secrets {
		secrets = append(secrets, fmt.Sprintf(`%s = "env:%s"`, toml.Key{name}, config.VariableFor(name)))
	}
	if secrets != nil {
		lines = append(lines, "secrets = { "+strings.Join(secrets, ", ")+" }")
	}
	return lines
}

// remedy says how a job gets what it lacks, or returns "" if it lacks nothing. plan is "" for a job without one.
func (n Needs) remedy(job, plan string) string {
	const indent = "\n    "
	if plan == "" {
		if lines := n.lines(); lines != nil {
			return "ask the host's operator to add:" + indent + "[" + toml.Key{"handlers", job}.String() + "]" + indent + strings.Join(lines, indent)
		}
		return ""
	}
	var steps []string
	if len(n.Secrets) > 0 {
		steps = append(steps, "deploy it with --secret "+strings.Join(n.Secrets, " --secret "))
	}
	if n.Secrets = nil; n.lines() != nil {
		steps = append(steps, fmt.Sprintf("add this to %s.toml, if plan %s allows it:", job, plan)+indent+strings.Join(n.lines(), indent))
	}
	return strings.Join(steps, ", and ")
}

// checkNeeds warns if a module seems to need what its job lacks. With strict, that refuses the deploy, and so does a check that fails.
func (r *rollout) checkNeeds(ctx context.Context, g *cli.Globals, builder Builder, up Opened, strict bool) error {
	remedy, err := r.unmetNeeds(ctx, g, builder, up)
	switch {
	case !strict && err != nil: // the deploy reports what is wrong with the token, the module or the sidecar
		return nil
	case errors.Is(err, deploys.ErrNoShipping):
		return errNoSettings
	case err != nil:
		return fmt.Errorf("nothing was deployed: %w", err)
	case remedy == "":
		return nil
	}
	text := fmt.Sprintf("the module seems to need what the job %s lacks; %s", r.job, remedy)
	if strict {
		return cli.Fail(cli.ExitNotFine, "if it does not need that, deploy without --strict", errors.New("nothing was deployed: "+text))
	}
	fmt.Fprintln(os.Stderr, "WARN", cli.PrintableLines(text))
	return nil
}

func (r *rollout) unmetNeeds(ctx context.Context, g *cli.Globals, builder Builder, up Opened) (remedy string, err error) {
	s, err := r.client.Shipping().Settings(ctx, r.job, up.Plan)
	if err != nil {
		return "", err
	}
	sidecar := up.Sidecar
	if sidecar == nil || s.Plan == "" { // outside a plan, a deploy's sidecar grants nothing
		sidecar = []byte(s.Sidecar)
	}
	has, unknown, err := config.HandlerOf(s.Exported, r.job, sidecar)
	if err != nil {
		return "", err
	}
	needs, err := builder.Needs(ctx, up.file.Name())
	if err != nil {
		return "", err
	}
	if c, _ := g.LoadIfThere(); c != nil && config.IsProject(c) && s.Plan == "" { // test reports a mistake in that file
		needs.addTested(c.Handlers[r.job])
	}
	given := func(name string) bool { return up.Secrets[name] != "" }
	needs.Secrets, needs.Variables = slices.DeleteFunc(needs.Secrets, given), slices.DeleteFunc(needs.Variables, given)
	for _, i := range unknown { // the host has these settings, but their values are not known here
		needs.Variables = slices.DeleteFunc(needs.Variables, func(name string) bool { return strings.HasSuffix(i.Key, ".config."+name) })
		needs.Keys = slices.DeleteFunc(needs.Keys, func(key string) bool { return strings.HasSuffix(i.Key, "."+key) })
		if strings.HasSuffix(i.Key, ".http.allow") {
			needs.servers = nil
		}
	}
	for _, w := range has.Warnings { // the host itself refuses a sidecar that asks for more than its plan allows
		needs.Keys = slices.DeleteFunc(needs.Keys, func(key string) bool { return s.Plan != "" && strings.HasPrefix(w.Key+".", key+".") })
	}
	return needs.beyond(has.Handler).remedy(r.job, s.Plan), nil
}

// warnOfName warns if a project's source would become a new job, only because of the name that each project's source has.
func (r *rollout) warnOfName(ctx context.Context, file string) {
	if r.job != "handler" && r.job != "main" {
		return
	}
	dir, err := filepath.Abs(filepath.Dir(file))
	if _, missing := os.Stat(filepath.Join(dir, "build.sh")); err != nil || missing != nil {
		return
	}
	if all, err := r.client.Shipping().Versions(ctx, r.job); err != nil || all.Serving == 0 {
		r.note("WARN the job has the file's name, so this makes a new job %s; if you mean the project's, add --job %s", r.job, filepath.Base(dir))
	}
}
