package author

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// This file brings dead letters to the author's machine.

// NewDeadSave returns the command `dead save`.
func NewDeadSave(g *cli.Globals) *cobra.Command {
	save := sampleSaver{dir: "payloads"}
	c := &cobra.Command{
		Use: "save QUEUE ID NAME", Short: "Save a dead letter as a sample of the project in this folder", Args: cobra.ExactArgs(3),
		Long: "Write the payload to payloads/NAME, and the headers to an entry in payloads/" + ExpectedFile + ", with the members of a\n" +
			"closing message. Values that look like secrets are masked and listed. The entry expects a success, so test and the\n" +
			"project's unit test fail until the handler is fixed. Nothing runs, and the dead letter stays. If several have this\n" +
			"id, the newest is saved. To record HTTP responses too, use invoke --dead-letter with --save.",
		Example: "  guesthand dead save default 0198c1f0-7b1e-7c3a-9d55-3f6f0e2a41b7 no-city.json",
		RunE: func(c *cobra.Command, args []string) error {
			save.name = args[2]
			return saveLetter(c.Context(), g, c.OutOrStdout(), args[0], args[1], save)
		},
	}
	c.Flags().StringSliceVar(&save.redact, "redact", nil, "`fields` and headers whose values the sample must not store")
	c.Flags().StringSliceVar(&save.keep, "keep", nil, fmt.Sprintf(keepUsage, "the sample"))
	return c
}

func saveLetter(ctx context.Context, g *cli.Globals, out io.Writer, queue, id string, save sampleSaver) error {
	if save.name == "" {
		return cli.Fail(cli.ExitUsage, "", errors.New("the sample's name is empty; write one such as order.json"))
	}
	if err := save.check(); err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	letters, err := operate.GetLetters(ctx, g, queue, id, true)
	if err != nil {
		return err
	}
	l := letters[len(letters)-1]
	if string(l.Payload) == api.Redacted && len(l.Headers) == 0 {
		return cli.Fail(cli.ExitNotFine, "use a token with the role inspect or operate", errors.New("this token may not see payloads"))
	}
	job, h := handlerOfLetter(g, l)
	save.letter, save.members = true, l.Members
	r := engine.Record{ID: l.ID, Queue: l.Queue, Job: job, Subject: cmp.Or(l.Subject, l.Job), Headers: l.Headers, Payload: l.Payload}
	if err := save.write(r, h); err != nil || !g.JSON {
		return err
	}
	return cli.JSONLine(out, map[string]string{"file": save.file(), "entry": l.Entry})
}

// handlerOfLetter returns the name and the settings of the handler that has run a letter. They only add its secrets to what is
// masked, and an author may well lack those of production.
func handlerOfLetter(g *cli.Globals, l operate.Letter) (job string, h config.Handler) {
	job = l.Job
	c, err := g.LoadIfThere()
	if c != nil {
		q := c.Queues[l.Queue]
		job = q.Route(job)
	}
	if err == nil && config.ValidJob(job) {
		_, h, err = loadHandler(g, invokeFlags{job: job}, job+".wasm")
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "note: the handler's secrets are unknown here, so they are masked only where they look like secrets: %s\n",
			cli.Printable(err.Error()))
	}
	return job, h
}

// readLetter reads the output of `dead show --json`, from standard input if file is "-". Of several letters it returns the newest.
func readLetter(file string) (l operate.Letter, err error) {
	var b []byte
	if file == "-" {
		file = "standard input"
		b, err = bounded.Text.ReadAll(os.Stdin, file)
	} else {
		b, err = bounded.Text.Lines(file)
	}
	if err != nil {
		return l, err
	}
	for d := json.NewDecoder(bytes.NewReader(b)); ; {
		if err := d.Decode(&l); err != nil {
			return l, fmt.Errorf("%s is not the output of `guesthand dead show --json`: %w", file, err)
		}
		if len(bytes.TrimSpace(b[d.InputOffset():])) == 0 {
			return l, nil
		}
	}
}
