package author

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/features/deploys"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/drafts"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

type tryFlags struct {
	operate.UploadFlags
	queue, payload, answers string
	headers                 []string
}

// NewTry returns the command `try`.
func NewTry(g *cli.Globals) *cobra.Command {
	var f tryFlags
	c := &cobra.Command{
		Use: "try JOB FILE", Short: "Run a draft of a plan's handler once on a host, without deploying it", Args: cobra.ExactArgs(2),
		Long: "Run a module, or source that is built first, with the job's settings, secrets and stored values. Print the outcome, the\n" +
			"log, the requests and the follow-up messages. The draft sends no follow-up message, and changes no stored value.\n" +
			"Its requests are real, unless --answers names a file with a list such as the one under http in a sample.\n" +
			"A job that is not deployed yet needs --plan. The exit status is 0 for success, and 1 for any other outcome.",
		Example: `  guesthand try acme-sync sync.ts --payload '{"order": 1}'
  guesthand try acme-sync sync.ts --plan basic --customer acme --secret API_KEY --answers answers.json`,
		RunE: func(c *cobra.Command, args []string) error { return f.run(c, g, args[0], args[1]) },
	}
	flags := c.Flags()
	flags.StringVar(&f.payload, "payload", "", "the payload: `TEXT`, @FILE or @- for standard input")
	flags.StringArrayVar(&f.headers, "header", nil, "a header `NAME=VALUE`; may be repeated")
	flags.StringVar(&f.queue, "queue", "", "the `name` of the queue that the message comes from (default the first one that can run the job)")
	flags.StringVar(&f.answers, "answers", "", "a JSON `file` with the answers to the draft's requests")
	f.Add(c, &Source{neverStart: true}) // the host starts the module in a moment
	flags.Lookup("no-start").Hidden = true
	return c
}

// message returns a drafts.Message in JSON. The host reads the answers.
func (f tryFlags) message(c *cobra.Command) ([]byte, error) {
	headers, err := cli.ReadHeaders(f.headers)
	if err != nil {
		return nil, err
	}
	payload, err := cli.ReadPayload(c.Context(), f.payload, cli.ForAPI)
	if err != nil {
		return nil, err
	}
	var answers json.RawMessage
	if c.Flags().Changed("answers") {
		if answers, err = bounded.Text.Lines(f.answers); err != nil {
			return nil, cli.Fail(cli.ExitUsage, "", err)
		}
		const example = `[{"url": "/orders", "body": {"id": 7}}]`
		if !bytes.HasPrefix(bytes.TrimSpace(answers), []byte("[")) {
			return nil, cli.Fail(cli.ExitUsage, "", fmt.Errorf("%s is not a list in JSON, such as %s", f.answers, example))
		}
		if err := json.Unmarshal(answers, new([]standin.Call)); err != nil {
			return nil, cli.Fail(cli.ExitUsage, "write JSON without comments or a last comma, such as "+example, placeInJSON(f.answers, answers, err))
		}
	}
	return json.Marshal(map[string]any{"queue": f.queue, "headers": headers, "payload_base64": payload, "http": answers})
}

func (f tryFlags) run(c *cobra.Command, g *cli.Globals, job, file string) error {
	message, err := f.message(c)
	if err != nil {
		return err
	}
	client, err := g.RunningHost(c.Context())
	if err != nil {
		return err
	}
	up, err := f.Open(c, g, job, file)
	if err != nil {
		return err
	}
	defer up.Close()
	report, err := client.Shipping().Try(c.Context(), up.Upload, message)
	switch {
	case errors.Is(err, deploys.ErrNoShipping):
		return cli.Fail(cli.ExitNotFine, "upgrade it", errors.New("the host is an older version, which runs no drafts"))
	case errors.Is(err, shipping.ErrRefused):
		return cli.Fail(cli.ExitNotFine, "", err)
	case err != nil:
		return err
	case g.JSON:
		err = cli.JSONLine(c.OutOrStdout(), report)
	default:
		printReport(c.OutOrStdout(), report)
	}
	if err == nil && report.Outcome != abi.Success.String() {
		return cli.ErrNotFine
	}
	return err
}

func printReport(w io.Writer, r drafts.Report) {
	line := func(label, text string) {
		if text != "" {
			fmt.Fprintf(w, "%-9s %s\n", label, cli.Marked(text))
		}
	}
	outcome := r.Outcome
	if r.DelayMS > 0 {
		outcome += " in " + (time.Duration(r.DelayMS) * time.Millisecond).String()
	}
	line("outcome", outcome)
	line("error", r.Error)
	line("duration", fmt.Sprintf("%.3f ms", r.DurationMS))
	line("result", r.Result)
	if r.ResultBase64 != "" {
		line("result", "base64 "+r.ResultBase64)
	}
	for _, l := range r.Log {
		line("log", strings.ToUpper(l.Level)+" "+l.Text)
	}
	line("stack", strings.TrimSpace(r.Stack))
	for _, request := range r.Requests {
		answer := request.Error
		if answer == "" {
			answer = fmt.Sprint(request.Status)
		}
		line("request", request.Method+" "+request.URL+": "+answer)
	}
	if r.MoreRequests > 0 {
		line("requests", fmt.Sprintf("%d more", r.MoreRequests))
	}
	printSends(w, r.Sends, func(standin.Send) bool { return false })
}

// placeInJSON adds its file and line to an error of package json, and replaces the names of Go's types.
func placeInJSON(file string, text []byte, err error) error {
	line := func(offset int64) int { return 1 + bytes.Count(text[:min(int(offset), len(text))], []byte("\n")) }
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("%s:%d: %w", file, line(syntax.Offset), err)
	}
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return fmt.Errorf("%s: %w", file, err)
	}
	want := map[reflect.Kind]string{reflect.Int: "a whole number without quotes", reflect.String: "a string"}
	field := strings.TrimPrefix(strings.TrimLeft(wrong.Field, "0123456789"), ".") // the line says which answer it is
	return fmt.Errorf("%s:%d: %s is a JSON %s; write %s", file, line(wrong.Offset), cmp.Or(field, "an answer"), wrong.Value,
		cmp.Or(want[wrong.Type.Kind()], "an object"))
}
