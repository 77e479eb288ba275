package python

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hint"
	script "github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// The limits of a survey. It has more memory if the handler does, and its time is added to twice the handler's.
const (
	surveyMemory = 1 << 30
	surveyTime   = 2 * time.Minute
	surveyResult = 16 << 20
)

// Survey starts a built module in a way that goes on after errors. It reports the jobs, the obstacles and a configuration.
// Its part in the guest is abi/guest/python/lib/_survey.
type Survey struct {
	// Celery says that the project uses it. Other scripts need a survey only if they do not start.
	Celery bool

	dir, script string
	sources     []guest.PythonModule // the author's
	wasm        []byte
}

// surveyed holds the guest's findings.
type surveyed struct {
	Jobs               []report.Job
	Obstacles          []report.Obstacle // without a remedy, What is an error of Python
	Draws              [][]string        // for each, the entries of random_at_start that would allow it
	Required, Optional []string          // environment variables that the handler lacks
	Broker, Backend    string            // the schemes of Celery's URLs
	Queues             []string          // that calls name
	Databases          []string          // the hosts of PostgreSQL
	Servers            []string          // HOST:PORT
	HTTP               bool
	Written            []string // the folders of Django's storages
	Folders            []string // of templates and translations

	start *engine.StartInfo
}

func (b *builder) newSurvey(wasm []byte) Survey {
	return Survey{Celery: b.usesCelery(), dir: b.dir, script: b.script, sources: b.ownModules(), wasm: wasm}
}

func (b *builder) usesCelery() bool { return b.byName && b.reached["celery"] }

// obstacle notes one that the files show. It is a warning, unless the build will print an application's report.
func (b *builder) obstacle(what, remedy string) {
	if b.survey != nil && b.usesCelery() {
		report.From(b.ctx).AddObstacle(report.Obstacle{What: what, Remedy: remedy})
	} else {
		b.warnOnce(what + "; " + remedy)
	}
}

// Run adds to the context's report. cfg is the handler's configuration so far. It does nothing unless Build has filled s.
func (s *Survey) Run(ctx context.Context, e *engine.Engine, cfg engine.Config) error {
	if s.wasm == nil {
		return nil
	}
	script.Doing(ctx, "looking for jobs and obstacles")
	found, err := s.ask(ctx, e, cfg, false)
	if err != nil {
		return err
	}
	r := report.From(ctx)
	for _, job := range found.Jobs {
		r.AddJob(job)
	}
	for _, o := range found.Obstacles {
		o.What = withoutSecrets(o.What, cfg)
		o.Remedy = cmp.Or(o.Remedy, s.remedy(o.What))
		o.What = fmt.Sprintf("%.500s", o.What)
		r.AddObstacle(o)
	}
	found.reportDraws(r, cfg)
	if found.start != nil {
		found.start.Memory += found.start.Memory / 4 // a real start also prepares the packages
	}
	if lines := engine.LimitsFor(s.wasm, cfg, found.start); s.Celery && lines != nil {
		r.Suggest(report.Handler, lines...)
	}
	found.suggest(r, cfg)
	return nil
}

// ask runs the survey. A start reaches no server, and the message only fetches the result.
func (s *Survey) ask(ctx context.Context, e *engine.Engine, cfg engine.Config, onlyFolders bool) (*surveyed, error) {
	withTasks := map[string]string{}
	for _, m := range s.sources {
		if bytes.Contains(m.Source, []byte("task")) && taskDefinition.Match(m.Source) {
			withTasks[m.File] = m.Name
		}
	}
	request, err := json.Marshal(map[string]any{"script": s.script, "with_tasks": withTasks, "only_folders": onlyFolders})
	if err != nil {
		return nil, err
	}
	wasm := AppendSection(slices.Clip(s.wasm), "python.survey", request)
	for _, m := range s.sources {
		wasm = AppendSection(wasm, "source."+m.File, m.Source)
	}
	cfg.Instances = engine.Fresh
	cfg.Result = surveyResult
	cfg.Memory = max(cfg.Memory, surveyMemory)
	cfg.Timeout = surveyTime
	cfg.StartTimeout = 2*cfg.StartTimeout + surveyTime
	m, err := e.Load(ctx, wasm, cfg)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	if err := m.Start(ctx); err != nil {
		return nil, err
	}
	call := &engine.Call{Input: engine.Input{Logger: slog.New(slog.DiscardHandler)}}
	defer context.AfterFunc(ctx, func() { call.Stop(abi.Cancelled) })()
	result := m.Run(call)
	if result.End.Word() != abi.Success.String() {
		return nil, errors.New(result.End.Text)
	}
	found := &surveyed{start: m.Info().Start}
	return found, json.Unmarshal(result.Output, found)
}

// AppendSection appends a custom section to a module.
func AppendSection(wasm []byte, name string, data []byte) []byte {
	body := slices.Concat(binary.AppendUvarint(nil, uint64(len(name))), []byte(name), data)
	return append(binary.AppendUvarint(append(wasm, 0), uint64(len(body))), body...)
}

func withoutSecrets(text string, cfg engine.Config) string {
	for name, value := range cfg.Secrets {
		if value != "" {
			text = strings.ReplaceAll(text, value, "[secret."+name+"]")
		}
	}
	return text
}

var absentFile = regexp.MustCompile(`FileNotFoundError: .*?'(.+?)'`)

// remedy returns one for an error of the start.
func (s *Survey) remedy(text string) string {
	if install := MissingPackage(errors.New(text)); install != "" {
		return install
	}
	if match := absentFile.FindStringSubmatch(text); match != nil {
		file := filepath.Join(s.dir, filepath.Join("/", match[1])) // the root is its own parent
		if _, err := os.Stat(file); err == nil && !secretName(filepath.Base(file)) {
			return "build with " + hint.Command("--include", file).String()
		}
		return "add the file with --include, or grant its folder with the handler's key folders"
	}
	switch {
	case strings.Contains(text, "Read-only file system"):
		return "grant the folder with the handler's key folders, or use /tmp"
	case strings.Contains(text, "is not available"), strings.Contains(text, "cannot start processes"):
		return "move the statement into the function that needs it, or skip it if sys.platform is \"wasi\""
	}
	return `if the statement needs a server, move it into a function or set instances = "worker"; otherwise correct it or its settings`
}

func (f *surveyed) reportDraws(r *report.Report, cfg engine.Config) {
	for _, names := range f.Draws {
		if !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(cfg.RandomAtStart, name) }) {
			r.AddObstacle(report.Obstacle{Where: names[0],
				What:   "it draws random numbers at the start, so each message would start the application again",
				Remedy: fmt.Sprintf(`if all messages may share them, add %q to random_at_start; otherwise set instances = "reuse"`, names[0])})
		}
	}
}
