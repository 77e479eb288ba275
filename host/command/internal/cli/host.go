package cli

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/config"
)

// This file decides which host a command talks to.

// EnvURL is the environment variable that names the hosts for the clients, and for commands that find no broker.
const EnvURL = "GUESTHAND_URL"

// hostUse is the key of a command's annotation. A command without it, also in its parents, talks to a host.
const hostUse = "host"

const (
	neverUsed = "never"
	ownChoice = "own"
)

// NeedsNoHost marks commands that never talk to a host at --host.
func NeedsNoHost(c *cobra.Command) *cobra.Command { return annotate(c, neverUsed) }

// ChoosesItsHost marks a command that calls ChooseHost or IgnoreHost itself, or refuses --host.
func ChoosesItsHost(c *cobra.Command) *cobra.Command { return annotate(c, ownChoice) }

func annotate(c *cobra.Command, use string) *cobra.Command {
	c.Annotations = map[string]string{hostUse: use}
	return c
}

// BeforeCommand is the root's PersistentPreRun.
func (g *Globals) BeforeCommand(c *cobra.Command, _ []string) {
	top := c
	for top.HasParent() && top.Parent().HasParent() {
		top = top.Parent()
	}
	switch use := top.Annotations[hostUse]; {
	case use == ownChoice, top.Name() == cobra.ShellCompRequestCmd:
	case use == neverUsed, !c.HasParent(), top.Name() == "help", top.Name() == "completion":
		g.IgnoreHost(c.CommandPath())
	default:
		g.ChooseHost(c.Context())
	}
}

// IgnoreHost warns if a command that needs no host has got one.
func (g *Globals) IgnoreHost(command string) {
	if g.Host != "" {
		fmt.Fprintf(os.Stderr, "WARN %s works on this machine, and ignores --host\n", command)
	}
}

// ChooseHost sets Host from EnvURL, unless the flag is set or the command finds a configuration with a broker.
func (g *Globals) ChooseHost(ctx context.Context) {
	urls := strings.FieldsFunc(os.Getenv(EnvURL), func(r rune) bool { return r == ',' || r == ' ' })
	if g.Host != "" || len(urls) == 0 {
		return
	}
	switch file, err := g.find(); {
	case err == nil && config.PurposeOf(file) == config.OfHost:
		fmt.Fprintf(os.Stderr, "note: using %s and not %s, because that file has a broker; --host names another host\n", Printable(file), EnvURL)
	case err == nil || !g.namesConfig(): // a file that was named must exist
		g.Host = firstAlive(ctx, urls)
	}
}

// probeBudget is how long one of several hosts may take to show that it is there.
const probeBudget = 3 * time.Second

// firstAlive returns the first URL that answers, or else the last.
func firstAlive(ctx context.Context, urls []string) string {
	for _, url := range urls[:len(urls)-1] {
		client, err := admin.NewClient(url, "")
		if err != nil { // Connect reports that
			return url
		}
		probing, cancel := context.WithTimeout(ctx, probeBudget)
		err = client.Customers().Do(probing, http.MethodGet, "/healthz", nil, nil)
		cancel()
		if err == nil {
			return url
		}
	}
	return urls[len(urls)-1]
}
