package command

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

var update = flag.Bool("update", false, "write docs/reference/commands.md")

// The reference of the commands is their help.
func TestCommandReference(t *testing.T) {
	const page = "../../docs/reference/commands.md"
	want := referenceOf(newRoot(Options{}))
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want {
		t.Errorf("%s differs from the help (error: %v); run: go test ./host/command -run TestCommandReference -update", page, err)
	}
}

func referenceOf(root *cobra.Command) string {
	var index, body strings.Builder
	for _, group := range append(root.Groups(), &cobra.Group{Title: "Other"}) {
		title := strings.Trim(group.Title, " :")
		fmt.Fprintf(&body, "\n## %s\n", title)
		var links []string
		for _, c := range root.Commands() {
			if c.GroupID == group.ID && c.IsAvailableCommand() {
				links = append(links, fmt.Sprintf("[%s](#guesthand-%[1]s)", c.Name()))
				describeCommand(&body, c)
			}
		}
		fmt.Fprintf(&index, "| %s | %s |\n", title, strings.Join(links, ", "))
	}
	return fmt.Sprintf(`# Commands

<!-- Generated from the help by: go test ./host/command -run TestCommandReference -update -->

This page has the same text as `+"`guesthand COMMAND --help`"+`.

| Task | Commands |
| --- | --- |
%s
Every command accepts these flags:

`+"```text\n%s```\n%s", &index, root.PersistentFlags().FlagUsagesWrapped(helpWidth), &body)
}

const helpWidth = 120

func describeCommand(b *strings.Builder, c *cobra.Command) {
	parts := []string{strings.TrimSuffix(c.UseLine(), " [flags]"), c.Long, c.LocalNonPersistentFlags().FlagUsagesWrapped(helpWidth)}
	if c.Example != "" {
		parts = append(parts, "Examples:\n"+c.Example)
	}
	var text []string
	for _, part := range parts {
		if part != "" {
			text = append(text, strings.TrimRight(part, "\n"))
		}
	}
	fmt.Fprintf(b, "\n### %s\n\n%s.\n\n```text\n%s\n```\n", c.CommandPath(), c.Short, strings.Join(text, "\n\n"))
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			describeCommand(b, sub)
		}
	}
}
