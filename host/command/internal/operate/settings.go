package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// NewSettings returns the command `settings`.
func NewSettings(g *cli.Globals) *cobra.Command {
	var check bool
	var plan string
	c := &cobra.Command{
		Use: "settings [JOB]...", Short: "Copy the settings of jobs from the host into a project, for its tests",
		Long: "Write the limits, grants and config of jobs into the project's config.toml, for build, test, invoke and dev. Without\n" +
			"JOB, update all jobs of that file. It gets no secret, but the names of variables that stand in for them.\n" +
			"The command needs a token that may deploy the jobs. It never replaces or hides a configuration that has a broker.\n" +
			"With --check, it only compares, and the exit status is 1 if the file differs from the host.",
		Example: "  guesthand settings stock\n  guesthand settings --check",
		RunE: func(c *cobra.Command, jobs []string) error {
			return copySettings(c.Context(), g, c.OutOrStdout(), jobs, plan, check)
		},
	}
	c.Flags().BoolVar(&check, "check", false, "write nothing, and only list the differences")
	c.Flags().StringVar(&plan, "plan", "", "the `name` of the plan within which a new job will run")
	return c
}

// tables is a TOML document, or a table of it.
type tables = map[string]any

// changedSetting is a line of `guesthand settings`. A value is nil on the side that lacks the key.
type changedSetting struct {
	Key  string `json:"key"`
	Here any    `json:"here"`
	Host any    `json:"host"`
}

func copySettings(ctx context.Context, g *cli.Globals, out io.Writer, jobs []string, plan string, check bool) error {
	file, err := g.ProjectFile()
	if err != nil {
		return err
	}
	here, text, err := readTables(file)
	if err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	known, _ := here["handlers"].(tables)
	if len(jobs) == 0 {
		jobs = slices.Collect(maps.Keys(known))
	}
	if jobs = slices.Compact(slices.Sorted(slices.Values(jobs))); len(jobs) == 0 {
		return cli.Fail(cli.ExitUsage, "name one, as in: guesthand settings stock", fmt.Errorf("%s has no job yet", file))
	}
	g.ChooseHost(ctx)
	there, withheld, err := fetchSettings(ctx, g, jobs, plan)
	if err != nil {
		return err
	}
	for job := range known {
		if !slices.Contains(jobs, job) {
			if err := keepJob(job, here, there); err != nil {
				return err
			}
			withheld = append(withheld, commentsOf(job, text)...)
		}
	}
	changes := differences(nil, here, there)
	if err := printChanges(g, out, changes); err != nil {
		return err
	}
	switch {
	case check && len(changes) > 0:
		return cli.Fail(cli.ExitNotFine, "update it with: guesthand settings "+strings.Join(jobs, " "), fmt.Errorf("%s differs from the host", file))
	case !check:
		err = writeSettings(file, there, withheld)
	}
	if err == nil {
		fmt.Fprintf(os.Stderr, "%s has the host's settings of %s\n", cli.Printable(file), strings.Join(jobs, ", "))
	}
	return err
}

func readTables(file string) (all tables, text []byte, err error) {
	text, err = bounded.Text.Lines(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err == nil {
		err = toml.Unmarshal(text, &all)
	}
	return all, text, err
}

// keepJob copies a job that was not asked for, and the databases that it may use.
func keepJob(job string, from, to tables) error {
	plansOf := func(all tables) []string {
		plans, _ := all["plans"].(tables)
		return slices.Sorted(maps.Keys(plans))
	}
	if !slices.Equal(plansOf(from), plansOf(to)) {
		return otherPlan(job)
	}
	for name, value := range from {
		if table, ok := value.(tables); ok && name != "limits" && name != "plans" {
			fresh, _ := to[name].(tables)
			table = maps.Clone(table)
			maps.Copy(table, fresh)
			to[name] = table
		}
	}
	return nil
}

func otherPlan(job string) error {
	return cli.Fail(cli.ExitUsage, "run the command in a folder for each plan", fmt.Errorf("%s does not have the plan of the other jobs", job))
}

// commentsOf returns what an earlier file says that only the host has of a job.
func commentsOf(job string, text []byte) (all []string) {
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "# "+job+": ") {
			all = append(all, strings.TrimSpace(line[1:]))
		}
	}
	return all
}

// fetchSettings joins the settings of several jobs.
func fetchSettings(ctx context.Context, g *cli.Globals, jobs []string, plan string) (all tables, withheld []string, err error) {
	client, err := g.RunningHost(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, plans := tables{}, map[string]bool{}
	for _, job := range jobs {
		s, err := client.Shipping().Settings(ctx, job, plan)
		if errors.Is(err, deploys.ErrNoShipping) {
			return nil, nil, errNoSettings
		}
		var one map[string]tables
		if err == nil {
			err = toml.Unmarshal([]byte(s.Settings), &one)
		}
		if err != nil {
			return nil, nil, err
		}
		if plans[s.Plan] = true; len(plans) > 1 {
			return nil, nil, otherPlan(job)
		}
		for name, table := range one {
			if earlier, ok := all[name].(tables); ok {
				maps.Copy(table, earlier)
			}
			all[name] = table
		}
		withheld = append(withheld, s.Withheld...)
	}
	return all, withheld, nil
}

var errNoSettings = cli.Fail(cli.ExitNotFine, "upgrade guesthand on the host", errors.New("the host is too old to tell the settings of a job"))

// differences compares two values of a key. An empty table counts, because kv = {} is a grant.
func differences(key toml.Key, here, there any) (all []changedSetting) {
	a, _ := here.(tables)
	b, _ := there.(tables)
	byKey := (here == nil || a != nil) && (there == nil || b != nil) && len(a)+len(b) > 0
	if len(key) > 0 && !byKey {
		if !reflect.DeepEqual(here, there) {
			all = append(all, changedSetting{key.String(), here, there})
		}
		return all
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))))) {
		all = append(all, differences(append(slices.Clone(key), name), a[name], b[name])...)
	}
	return all
}

func printChanges(g *cli.Globals, out io.Writer, all []changedSetting) error {
	if g.JSON {
		return cli.JSONLines(out, all)
	}
	for _, c := range all {
		for i, value := range []any{c.Here, c.Host} {
			if value == nil {
				continue
			}
			var text strings.Builder
			if err := cli.JSONLine(&text, value); err != nil {
				return err
			}
			if _, err := fmt.Fprintf(out, "%c %s\n", "-+"[i], cli.Printable(c.Key+" = "+strings.TrimSpace(text.String()))); err != nil {
				return err
			}
		}
	}
	return nil
}

func writeSettings(file string, all tables, withheld []string) error {
	text, err := config.EncodeProject(all)
	if err != nil {
		return err
	}
	head := "# The host's settings of these jobs, for tests. guesthand settings writes this file; the host never reads it.\n" +
		"# Set the variables that it names in the environment, or in a file .env that you do not commit.\n"
	for _, line := range slices.Sorted(slices.Values(withheld)) {
		head += "# " + cli.Printable(line) + "\n"
	}
	jobs, _ := all["handlers"].(tables)
	for _, h := range jobs {
		if err := makeFolders(filepath.Dir(file), h); err != nil {
			return err
		}
	}
	return synced.WriteFile(file, []byte(head+"\n"+text), 0o644)
}

// makeFolders makes the folders that stand in for those of a handler. Each has a file, because git keeps no empty folder.
func makeFolders(project string, handler any) error {
	h, _ := handler.(tables)
	grant, _ := h[folders.Key].(tables)
	for _, list := range grant {
		entries, _ := list.([]any)
		for _, entry := range entries {
			_, local, _ := strings.Cut(fmt.Sprint(entry), "=")
			dir := filepath.Join(project, config.ProjectFolders, filepath.Base(local))
			if _, err := os.Stat(dir); err == nil {
				continue
			}
			if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, ".gitkeep"), nil, 0o644)); err != nil {
				return err
			}
		}
	}
	return nil
}
