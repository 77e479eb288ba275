package golang

import (
	"fmt"
	"go/ast"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// analyze adds a worker program's jobs, its obstacles and a configuration to the report.
func (b *builder) analyze(p *program, packages []*pkg) error {
	b.riverJobs(p)
	b.asynqJobs(p)
	b.suggest(p, packages)
	for f, e := range nodes[*ast.SelectorExpr](p) {
		if b.isOwn(f.pkg) {
			b.checkUse(f, e)
		}
	}
	if slices.Contains(b.workers, river) {
		return b.findSQLProducers()
	}
	return nil
}

func (b *builder) where(f *file, n ast.Node) string {
	return fmt.Sprintf("%s:%d", strings.TrimPrefix(f.path, b.project.Dir+string(filepath.Separator)), f.positions.Line(n.Pos()))
}

// limitations lists what a worker program may do but a handler cannot. Each pattern matches the names that reveal the
// limitation in the author's code, in the form PACKAGE.NAME or .METHOD.
var limitations = []struct {
	names        *lazy.Pattern
	what, remedy string
}{
	{lazy.Regexp(`^(river\.NewPeriodicJob|asynq\.New(Scheduler|PeriodicTaskManager))`),
		"periodic jobs do not run in a handler", "add the [schedules] that guesthand check prints"},
	{lazy.Regexp(`^asynq\.NewInspector`), "an Inspector finds only the running task, and refuses all else", useTheAPI},
	{lazy.Regexp(`^\.(Job(Cancel|Delete|DeleteMany|Get|List|Retry|Update)|Queue(Pause|Resume))(Tx)?$`),
		"River's client refuses to read or change stored jobs and queues", useTheAPI},
	{lazy.Regexp(`^asynq\.Group$`), "a task with a group is refused", "store the items, and handle them in a job with debounce"},
	{lazy.Regexp(`^river\.JobCompleteTx$`),
		"a job can run again after JobCompleteTx", "set transaction = true in the handler's sql"},
	{lazy.Regexp(`^exec\.Command(Context)?$`), "a handler cannot run programs", "use a Go package, or call a service"},
	{lazy.Regexp(`^(http)?\.ListenAndServe(TLS)?$`),
		"a handler's servers cannot be reached", "use the host's health checks and metrics: see docs/operating/monitoring.md"},
	{lazy.Regexp(`^(\.WaitForNotification|pq\.NewListener)$`), "LISTEN is refused", "poll, or send a message"},
	{lazy.Regexp(`^(os\.(Open|OpenFile|Create|ReadFile|WriteFile)|(template)?\.Parse(Files|Glob))$`),
		"a handler has no files outside /tmp", "grant the folder with folders, or use go:embed"},
}

func (b *builder) checkUse(f *file, e *ast.SelectorExpr) {
	name := path.Base(f.name(e))
	if slices.Contains([]string{"river.UniqueOpts", "asynq.Unique", "asynq.TaskID"}, name) {
		b.report.Suggest(report.Handler, `kv = { max_keys = 1000000, max_bytes = "256MiB" } # one key for each unique job`)
	}
	for _, l := range limitations {
		if l.names.MatchString(name) {
			b.addPlace(b.where(f, e), l.what, l.remedy)
		}
	}
}

// addPlace adds an obstacle to the report. If the report has that obstacle already, addPlace only adds the place to it.
func (b *builder) addPlace(where, what, remedy string) {
	i := slices.IndexFunc(b.report.Obstacles, func(o report.Obstacle) bool { return o.What == what })
	if i < 0 {
		b.report.AddObstacle(report.Obstacle{Where: where, What: what, Remedy: remedy})
		return
	}
	b.report.Obstacles[i].Where += ", " + where
}

var insertsJob = lazy.Regexp(`(?i)insert\s+into\s+\S*\briver_job\b`)

// maxSQLFile is the size of the largest SQL file that findSQLProducers reads. Larger files are dumps of data.
const maxSQLFile = 4 << 20

// findSQLProducers looks in the project's SQL files for code, such as triggers, that inserts River's jobs directly. It skips
// files and folders that it cannot read, such as the data folder of a database.
func (b *builder) findSQLProducers() error {
	root := os.DirFS(b.project.Dir)
	return fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || (d.IsDir() && slices.Contains([]string{".git", "vendor", "node_modules"}, d.Name())) {
			return fs.SkipDir
		}
		if info, err := d.Info(); err != nil || !info.Mode().IsRegular() || path.Ext(name) != ".sql" || info.Size() > maxSQLFile {
			return nil
		}
		if text, err := fs.ReadFile(root, name); err == nil && insertsJob.Match(text) {
			b.addPlace(name, "SQL inserts into river_job, which the host does not read",
				"insert into guesthand.messages there: see docs/brokers/postgresql.md")
		}
		return nil
	})
}

func (b *builder) suggest(p *program, packages []*pkg) {
	l := b.workers[0]
	queues := p.queues()
	b.report.Suggest("", "# The queues are guessed from the source. guesthand check starts the program, and prints the missing ones.")
	b.report.Suggest("brokers.local", `driver = "embedded"`)
	for _, queue := range queues {
		b.report.Suggest("queues."+queue, `broker = "local"`, `handler = "$JOB"`)
	}
	b.report.Suggest(report.Handler, `instances = "worker"`, `memory = "256MiB"`, fmt.Sprintf("timeout = %q", l.timeout),
		fmt.Sprintf("retry = { max_attempts = %d }", l.attempts), `send = ["`+strings.Join(queues, `", "`)+`"]`)
	if slices.ContainsFunc(packages, func(p *pkg) bool { return postgresDriver.MatchString(p.ImportPath) }) {
		b.report.Suggest("databases.main", `url = "postgres://app@localhost/app"`)
		b.report.Suggest(report.Handler, `sql = "main" # the program connects to postgres://main`)
	}
	if has(packages, "net/http") {
		b.report.Suggest(report.Handler, `# http = { allow = ["api.example.com"] }`)
	}
	b.report.Suggest(report.Handler, `# tcp = { allow = ["smtp.example.com:587"] } # mail, Redis and other servers`)
	for f, call := range nodes[*ast.CallExpr](p) {
		name := f.name(call.Fun)
		if (name != "os.Getenv" && name != "os.LookupEnv") || len(call.Args) != 1 {
			continue
		}
		variable := p.text(f, call.Args[0], 0)
		switch variable {
		case "":
		case "DATABASE_URL":
			b.report.Suggest(report.Handler+".config", variable+` = "postgres://main"`)
		default:
			b.report.Suggest(report.Handler+".config", "# "+variable+` = ""`)
		}
	}
}

var postgresDriver = lazy.Regexp(`^github\.com/(jackc/pgx|lib/pq|uptrace/bun/driver/pgdriver)`)
