package author

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/firstuse"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// ExpectedFile is the name of the file that says how the sample messages in its folder must end.
const ExpectedFile = "expected.json"

// maxSample is the largest size of a sample's payload, unless the handler's own limit is higher. It is generous because
// tests often run without the host's settings.
const maxSample = 256 << 20

type testFlags struct {
	job        string
	commit     bool
	cost, warm bool
	masks
}

// NewTest returns the command `test`.
func NewTest(g *cli.Globals) *cobra.Command {
	var how testFlags
	c := &cobra.Command{
		Use: "test m.wasm", Short: "Run sample messages through a module and check the outcomes", Args: cobra.ExactArgs(1),
		Long: "Run each file of the folder payloads, beside the module, as a message, and compare the outcome with\n" +
			"payloads/" + ExpectedFile + ":\n\n" +
			`  {"hello.txt": {"outcome": "success", "result": "Hello, Ada!"},` + "\n" +
			`   "busy.txt":  {"outcome": "retry-after", "error": "asleep", "headers": {"x-try": "1"}},` + "\n" +
			`   "tea.json":  {"result": {"total": 14}, "http": [{"url": "/prices", "body": {"price": 7}}]}}` + "\n\n" +
			"`result` is the whole result, as text or JSON, and `error` a part of the error text. Without `outcome` and\n" +
			"`error`, the message must succeed. The exit status is 1 if a message ends differently. The handler gets\n" +
			"`headers`, `subject`, `id`, `queue` and `job` with the message. With `members`, such as\n" +
			`[{"result": 7}, {"state": "dead", "error": "no such row"}], it closes a cohort that has those members.` + "\n\n" +
			"With `http`, no server is called, and the message must make exactly the listed requests. `method`, `url` (a\n" +
			"part of it) and `sent` (the body) describe a request; `status`, `headers` and `body` are its response.\n" +
			"A binary response has `body_base64`. invoke --save writes such an entry from a real run.\n" +
			"The fields " + capabilityKeys() + " all work like that, with `name` and `target` for `method` and `url`.\n" +
			"A call with an `error`, such as \"timed out\" or, for kv, \"not found\", gets that in place of an answer.\n\n" +
			"With `send`, the run must send exactly the listed follow-up messages, in any order. `queue`, `job`, `sent`\n" +
			"(the payload), `headers`, `key` and `delay` describe a message. The handler needs its grant send.\n\n" +
			"A sample that seems to hold a secret gets a warning, unless its entry lists the field under `keep`.\n\n" +
			"If much of a script's run is first use, such as a late import, the line `slow` says where, and the remedy.\n\n" +
			"As with invoke, the section [handlers.JOB] of the configuration applies. Only that handler's secrets are needed." + rollBackHelp + warmHelp,
		RunE: func(c *cobra.Command, args []string) error {
			how.cost = !g.JSON
			passed, err := test(c.Context(), g, c.OutOrStdout(), args[0], how)
			if err == nil && !passed {
				return cli.ErrNotFine
			}
			return err
		},
	}
	c.Flags().StringVar(&how.job, "job", "", "the `job`'s name (default the file's, without .wasm)")
	c.Flags().BoolVar(&how.warm, "warm", false, "store the samples in the module, for a warm image")
	c.Flags().StringSliceVar(&how.redact, "redact", nil, "`fields`, columns and headers whose values --warm must not store")
	c.Flags().StringSliceVar(&how.keep, "keep", nil, fmt.Sprintf(keepUsage, "--warm"))
	commitFlag(c, &how.commit)
	return c
}

// expectation says how a sample message must end. If it names neither an outcome nor an error, the message must succeed.
type expectation struct {
	Outcome string
	Result  standin.Content
	Error   string // a substring of the error's text
	Headers map[string]string

	ID, Queue, Job, Subject string

	members []cohort.Member           // of the cohort that the message closes; nil if the sample lists none
	Keep    []string                  // the fields that look like secrets, but are none
	calls   map[string][]standin.Call // the expected calls, by the name of their capability
	sends   []sampleSend              // nil if the sample says nothing about follow-up messages
}

// mismatch returns how a run differs from the expectation, or "" if the run is as expected.
func (e expectation) mismatch(v Invocation, result []byte) string {
	switch {
	case e.Outcome == "" && e.Error == "" && v.Outcome != abi.Success.String():
		return "outcome success, or another one in " + ExpectedFile
	case e.Outcome != "" && v.Outcome != e.Outcome:
		return "outcome " + e.Outcome
	case !e.Result.Matches(result):
		return fmt.Sprintf("result %#q, not %#q", e.Result, drivers.Abridge(string(result), standin.ShownBody))
	case !strings.Contains(v.Error, e.Error):
		return fmt.Sprintf("an error with %q", e.Error)
	}
	return ""
}

// sample is one message file in the folder payloads.
type sample struct {
	name, file string
	payload    []byte // read only just before the sample's run
	want       expectation
}

// encodingNote says how an editor, or git on Windows, may have changed the sample's bytes. It returns "" if nothing looks
// suspicious.
func (s sample) encodingNote() string {
	note := cli.PayloadWarning(s.name, s.payload)
	if note == "" && utf8.Valid(s.payload) && bytes.Contains(s.payload, []byte("\r")) {
		return s.name + " ends its lines with CRLF or CR, and the handler gets its bytes as they are"
	}
	return note
}

// readSamples lists the folder payloads in dir.
func readSamples(dir string) ([]sample, error) {
	dir = filepath.Join(dir, "payloads")
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, cli.Fail(cli.ExitUsage, "put sample messages into this folder", err)
	}
	want, err := readExpected(filepath.Join(dir, ExpectedFile))
	if err != nil {
		return nil, cli.Fail(cli.ExitUsage, "see: guesthand test --help", err)
	}
	var samples []sample
	for _, f := range files {
		if f.IsDir() || f.Name() == ExpectedFile || strings.HasPrefix(f.Name(), ".") {
			continue
		}
		samples = append(samples, sample{name: f.Name(), file: filepath.Join(dir, f.Name()), want: want[f.Name()]})
		delete(want, f.Name())
	}
	if len(samples) == 0 {
		return nil, cli.Fail(cli.ExitUsage, "put sample messages into this folder", fmt.Errorf("%s is empty", dir))
	}
	for name := range want {
		return nil, cli.Fail(cli.ExitUsage, "", fmt.Errorf("%s names %s, which does not exist", filepath.Join(dir, ExpectedFile), name))
	}
	return samples, nil
}

// readExpected returns the expectations by the name of their sample. The file does not have to exist.
func readExpected(file string) (want map[string]expectation, err error) {
	b, err := bounded.Text.Lines(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	if err := d.Decode(&want); err != nil {
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, fmt.Errorf("%s is empty, or lacks a closing brace", file)
		}
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			file += fmt.Sprint(":", 1+bytes.Count(b[:syntax.Offset], []byte("\n")))
		}
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	end := d.InputOffset()
	if len(bytes.TrimSpace(b[end:])) > 0 {
		return nil, fmt.Errorf("%s:%d: text follows the closing brace", file, 1+bytes.Count(b[:end], []byte("\n")))
	}
	tokens := json.NewDecoder(bytes.NewReader(b))
	tokens.UseNumber()
	if key, err := repeatedKey(tokens, 0); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	} else if key != "" {
		line := 1 + bytes.Count(b[:tokens.InputOffset()], []byte("\n"))
		return nil, fmt.Errorf("%s:%d: %q comes twice, and only one would be checked", file, line, key)
	}
	for name, e := range want {
		words := abi.Words()
		if e.Outcome != "" && !slices.Contains(words, e.Outcome) {
			return nil, fmt.Errorf("%s: %s: the outcome %q is not one of %s", file, name, e.Outcome, strings.Join(words, ", "))
		}
		for _, x := range slices.Concat(slices.Collect(maps.Values(e.calls))...) {
			if x.Status != 0 && (x.Status < 200 || x.Status > 599) {
				return nil, fmt.Errorf("%s: %s: the status %d is not between 200 and 599", file, name, x.Status)
			}
		}
	}
	return want, nil
}

// tested is what test --json prints for a message.
type tested struct {
	Payload string `json:"payload"` // the name of the sample's file
	Passed  bool   `json:"passed"`
	Want    string `json:"want,omitempty"` // what was expected instead
	Note    string `json:"note,omitempty"` // the file's encoding or line ends, if they may explain the failure
	// FirstUse is nil unless much of the run was first use.
	FirstUse *firstuse.Finding `json:"first_use,omitempty"`
	Invocation
}

// test runs all samples and reports whether they ended as expected.
func test(ctx context.Context, g *cli.Globals, out io.Writer, file string, how testFlags) (passed bool, err error) {
	samples, err := readSamples(filepath.Dir(file))
	if err != nil {
		return false, err
	}
	f := invokeFlags{job: how.job, attempt: 1}
	if f.job == "" {
		f.job = strings.TrimSuffix(filepath.Base(file), ".wasm")
	}
	c, handler, err := loadHandler(g, f, file)
	if err != nil {
		return false, err
	}
	log := slog.New(plainLog{w: os.Stderr, level: slog.LevelInfo, prefix: "      "})
	wasm, err := readTested(file, how)
	if err != nil {
		return false, cli.Fail(cli.ExitUsage, "", err)
	}
	m, err := loadModule(ctx, file, wasm, c, handler, how.commit, engineOptions(c, log))
	if err != nil {
		return false, err
	}
	defer m.close()
	if err := m.Start(ctx); err != nil { // as in a host, one start serves all messages
		return false, cli.Fail(cli.ExitNotFine, "", fmt.Errorf("%s: %w", file, err))
	}
	passed = true
	var database string
	runs := sampler{m: m, flags: how}
	uses := firstUses{m: m, file: file}
	limit := bounded.Limit{Bytes: max(handler.Payload, maxSample), Of: "a sample"}
	for _, s := range samples {
		if s.payload, err = limit.Read(s.file); err != nil {
			return false, cli.Fail(cli.ExitUsage, "", err)
		}
		keep := union(how.keep, s.want.Keep)
		inFiles := s.checkSecrets(filepath.Join(filepath.Dir(s.file), ExpectedFile), keep)
		f.subject = s.want.Subject
		in, err := f.input(ctx, c, handler)
		if err != nil {
			return false, err
		}
		for name, value := range s.want.Headers { // other producers' headers need not be ones that send accepts
			in.Headers[name] = []string{value}
		}
		in.Payload = s.payload
		in.Logger = log
		outside := standin.New(ExpectedFile, s.want.calls)
		in.listed = outside
		in.ID, in.Queue, in.Job = cmp.Or(s.want.ID, in.ID), cmp.Or(s.want.Queue, in.Queue), cmp.Or(s.want.Job, in.Job)
		if in.members = s.want.members; in.members != nil {
			if err := standin.Close(&in.Input, in.members); err != nil {
				return false, err
			}
		}
		outbox := newRefusingOutbox(s.want.sends)
		in.Outbox = outbox
		if runs.wanted() {
			in.Record = new(engine.Record)
			in.Sample = true
		}
		forImage := in.Record
		uses.prepare(&in.Input)
		r, used, err := m.run(ctx, in, how.commit)
		if err != nil {
			return false, err
		}
		runs.add(s.name, forImage, r, keep, inFiles)
		t := tested{Payload: s.name, Invocation: newInvocation(m.Info(), r, used)}
		t.Want = cmp.Or(outside.Mismatch(), s.want.mismatch(t.Invocation, r.Output), sendsMismatch(s.want.sends, outbox, r))
		t.Passed = t.Want == ""
		if !t.Passed {
			t.Note = s.encodingNote()
		} else if !how.warm {
			t.FirstUse = uses.measure(ctx, in.Input, r)
		}
		passed = passed && t.Passed
		if used != nil {
			database = used.Name
		}
		if err := printTested(g, out, t, r); err != nil {
			return false, err
		}
	}
	if database != "" && !g.JSON {
		fmt.Fprintf(out, "database %s: %s\n", database, (&databaseUse{asked: how.commit}).commitStatus())
	}
	switch {
	case passed && how.warm:
		err = runs.store(ctx, g, out, file, wasm)
	case passed && how.cost:
		uses.print(os.Stderr)
		err = runs.printCost(ctx, os.Stderr) // timings go to stderr, so that stdout is the same in every run
	}
	return passed, cmp.Or(ctx.Err(), err)
}

// readTested reads a module for a test. With --warm it removes the module's old samples, because new samples must be
// recorded from the cold image to contain the calls of a first message.
func readTested(file string, how testFlags) ([]byte, error) {
	wasm, err := bounded.Module.Read(file)
	if err != nil {
		return nil, err
	}
	if !how.warm {
		if _, sections, err := rewrite.Strip(wasm); err == nil { // loading the module reports the error
			checkStoredSecrets(file, sections[samplesSection])
		}
		return wasm, nil
	}
	if wasm, err = engine.WithSamples(wasm, nil); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return wasm, nil
}

func printTested(g *cli.Globals, out io.Writer, t tested, r engine.Result) error {
	if g.JSON {
		return cli.JSONLine(out, t)
	}
	mark := "ok    "
	if !t.Passed {
		mark = "FAIL  "
	}
	line := fmt.Sprintf("%s%s: %s", mark, t.Payload, t.Outcome)
	if t.DelayMS > 0 {
		line += " in " + (time.Duration(t.DelayMS) * time.Millisecond).String()
	}
	if t.Error != "" {
		line += ", " + cli.Marked(t.Error)
	}
	if t.Result != "" {
		line += ", " + cli.FirstLine(strings.TrimSuffix(t.Result, "\n"))
	}
	if !t.Passed {
		line += "\n      want " + cli.Printable(t.Want)
	}
	if t.Note != "" {
		line += "\n      note " + cli.Printable(t.Note)
	}
	fmt.Fprintln(out, line)
	for call := range strings.Lines(r.Log) { // show the stack trace of a crash
		call = strings.TrimPrefix(call, "\t") // a script logs its stack as one record
		if strings.HasPrefix(call, "  at ") {
			fmt.Fprintf(out, "    %s\n", cli.Printable(strings.TrimSuffix(call, "\n")))
		}
	}
	return nil
}
