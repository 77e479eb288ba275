package compat_test

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// flag is a line of a help text.
type flag struct {
	short, long string // with their dashes
	takesValue  bool
	fallback    string // the default, if it is a plain value
}

var (
	flagLine    = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)( \S+)?  .*?(?:\(default ("[^"]*"|\d[^ )]*)\))?$`)
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +\S`)
)

// parseHelp returns the subcommands and the flags in a help text. The commands may stand under any headings.
func parseHelp(text string) (commands []string, flags []flag) {
	_, text, _ = strings.Cut(text, "Usage:\n")
	for _, section := range strings.Split(text, "\n\n")[1:] {
		heading, _, _ := strings.Cut(section, "\n")
		switch {
		case strings.HasSuffix(heading, "Flags:"):
			for _, m := range flagLine.FindAllStringSubmatch(section, -1) {
				flags = append(flags, flag{short: m[1], long: m[2], takesValue: m[3] != "", fallback: m[4]})
			}
		case heading != "Examples:" && heading != "Aliases:":
			for _, m := range commandLine.FindAllStringSubmatch(section, -1) {
				if m[1] != "guesthand" {
					commands = append(commands, m[1])
				}
			}
		}
	}
	return commands, flags
}

var commandTree struct {
	sync.Mutex
	flags map[string][]flag
}

// releasedCommands returns the flags of each command of the release, by names such as "dead list". The name of
// guesthand itself is empty.
func releasedCommands(t *testing.T) map[string][]flag {
	commandTree.Lock()
	defer commandTree.Unlock()
	if commandTree.flags != nil {
		return commandTree.flags
	}
	all := map[string][]flag{}
	for todo := []string{""}; len(todo) > 0; todo = todo[1:] {
		commands, flags := parseHelp(released.must(t, workDir, strings.Fields(todo[0]+" --help")...))
		all[todo[0]] = flags
		for _, sub := range commands {
			todo = append(todo, strings.TrimSpace(todo[0]+" "+sub))
		}
	}
	if !slices.Contains(all["dead list"], flag{short: "-n", long: "--limit", takesValue: true}) {
		t.Fatalf("parseHelp does not understand the release's help: it finds no `dead list --limit` in %v", all)
	}
	commandTree.flags = all
	return all
}

// choices has a valid value for each flag that takes only certain words.
var choices = map[string]string{"--severity": "page"}

// The tree has every command of the release, with its flags and their defaults. The test asks the binary instead of
// reading its help, which leaves out deprecated commands and flags.
func TestFlags(t *testing.T) {
	t.Parallel()
	commands := releasedCommands(t)
	helps := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		// With --help the command parses its flags and does nothing. 0 is a valid number, duration and text.
		args := strings.Fields(name)
		for _, f := range commands[name] {
			for _, spelling := range strings.Fields(f.short + " " + f.long) {
				if args = append(args, spelling); f.takesValue {
					args = append(args, cmp.Or(choices[f.long], "0"))
				}
			}
		}
		out := current.run(t, workDir, append(args, "--help")...)
		helps[name] = out.stdout
		parent := name[:max(0, strings.LastIndex(name, " "))]
		switch {
		case name != "" && out.stdout == helps[parent]: // what an unknown command prints with --help
			t.Errorf("guesthand %s is gone", name)
		case out.status != 0:
			t.Errorf("guesthand %s refuses the flags of the release: %s", name, out.stderr)
		}
		_, flags := parseHelp(out.stdout)
		for _, old := range commands[name] {
			i := slices.IndexFunc(flags, func(f flag) bool { return f.long == old.long })
			if i >= 0 && (flags[i].takesValue != old.takesValue || flags[i].fallback != old.fallback) {
				t.Errorf("guesthand %s: the flag %+v has become %+v", name, old, flags[i])
			}
		}
	}
}

// A later release may sort its commands into groups.
func TestHelpWithGroups(t *testing.T) {
	commands, flags := parseHelp(`Runs handlers.
  indented text of the description

Usage:
  guesthand [command]

Examples:
  cat x | guesthand send

Write handlers:
  new         Create a project

Additional Commands:
  dead-letters List them

Flags:
  -n, --limit number   at most this number (default 20)
      --json           print JSON (default the terminal decides)

Use "guesthand [command] --help" for more information about a command.
`)
	expect(t, "commands", strings.Join(commands, " "), "new dead-letters")
	if want := []flag{{"-n", "--limit", true, "20"}, {"", "--json", false, ""}}; !slices.Equal(flags, want) {
		t.Errorf("flags: got %+v, want %+v", flags, want)
	}
}
