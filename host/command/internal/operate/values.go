package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// NewValues returns the command `values`.
func NewValues(g *cli.Globals) *cobra.Command {
	var prefix, queue string
	var remove bool
	c := &cobra.Command{
		Use: "values JOB [KEY]", Short: "List, show and delete the values that a handler has stored",
		Args: cobra.RangeArgs(1, 2), ValidArgsFunction: completeJob(g),
		Long: "List the keys of the values that a handler has stored, or show the value of one key. The command needs a running host.\n" +
			"Text is made safe for a terminal; --json has the exact bytes.",
		Example: "  guesthand values acme-sync --prefix order:\n  guesthand values acme-sync count\n  guesthand values acme-sync count --delete",
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case len(args) == 1 && remove:
				return cli.Fail(cli.ExitUsage, "", errors.New("--delete needs a key; remove --values deletes all values with their handler"))
			case len(args) == 2 && prefix != "":
				return cli.Fail(cli.ExitUsage, "", errors.New("--prefix is for the list; leave out the flag or the key"))
			}
			client, err := g.RunningHost(c.Context())
			if err != nil {
				return err
			}
			v := storedValues{client.Customers(), args[0], queue, g.JSON, c.OutOrStdout()}
			switch {
			case len(args) == 1:
				return v.list(c.Context(), prefix)
			case remove:
				return v.remove(c.Context(), args[1])
			}
			return v.show(c.Context(), args[1])
		},
	}
	c.Flags().StringVar(&prefix, "prefix", "", "list only the keys that begin with this `text`")
	c.Flags().BoolVar(&remove, "delete", false, "delete the value of the key")
	c.Flags().StringVar(&queue, "queue", "", "the `queue` whose broker has the values, if no broker under [store] has all")
	return c
}

type storedValues struct {
	host       customers.Remote
	job, queue string
	json       bool
	out        io.Writer
}

func (v storedValues) print(answer any, text string) error {
	if v.json {
		return cli.JSONLine(v.out, answer)
	}
	_, err := fmt.Fprintln(v.out, text)
	return err
}

// shownBytes quotes bytes that are not text.
func shownBytes(text string, other []byte) string {
	if other != nil {
		return strconv.Quote(string(other))
	}
	return text
}

func (v storedValues) list(ctx context.Context, prefix string) error {
	listed := map[string]bool{} // a key can be on several pages
	for after, more := "", true; more; more = after != "" {
		var page customers.Keys
		query := url.Values{"queue": {v.queue}, "prefix": {prefix}, "after": {after}, "limit": {strconv.Itoa(api.MaxPage)}}
		if err := v.host.Handler(ctx, http.MethodGet, v.job, "/values", query, &page); err != nil {
			return err
		}
		for _, k := range page.Items {
			key := k.Key + string(k.KeyBase64)
			if listed[key] {
				continue
			}
			listed[key] = true
			if err := v.print(k, cli.Printable(shownBytes(k.Key, k.KeyBase64))); err != nil {
				return err
			}
		}
		after = page.Next
	}
	return nil
}

func (v storedValues) show(ctx context.Context, key string) error {
	var found customers.Value
	if err := v.host.Handler(ctx, http.MethodGet, v.job, "/value", url.Values{"queue": {v.queue}, "key": {key}}, &found); err != nil {
		return err
	}
	return v.print(found, cli.PrintableLines(shownBytes(found.Value, found.ValueBase64)))
}

func (v storedValues) remove(ctx context.Context, key string) error {
	var deleted customers.Key
	if err := v.host.Handler(ctx, http.MethodDelete, v.job, "/value", url.Values{"queue": {v.queue}, "key": {key}}, &deleted); err != nil {
		return err
	}
	return v.print(deleted, "deleted "+cli.Printable(shownBytes(deleted.Key, deleted.KeyBase64)))
}
