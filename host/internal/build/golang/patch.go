package golang

import (
	"context"
	"embed"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

//go:embed patches queueing
var guestFiles embed.FS

// patch names a folder below patches, whose files are added to a package. If an added file declares a function F that the
// package has too, the package's own function is renamed to originalF.
type patch struct {
	folder  string
	refuses *lazy.Pattern // matches further functions, which are replaced by functions that fail
	why     string        // follows the name of such a function in its error
}

// library describes a job queue library whose workers can run as handlers.
type library struct {
	patch
	path     string
	starts   []string // a program that calls one of these functions is a worker
	versions string   // the versions with which the patch is known to compile
	timeout  string
	attempts int
}

var (
	river = &library{
		patch: patch{"river", lazy.Regexp(`^Client\.(Job(Cancel|Delete|Get|List|Retry|Update)|Queue[A-Z])`), ownStore},
		path:  "github.com/riverqueue/river", starts: []string{"NewWorkers"},
		versions: "0.26 to 0.51", timeout: "10m", attempts: 25,
	}
	asynq = &library{
		patch: patch{"asynq", lazy.Regexp(`^Inspector\.([ABD-Z]|Cancel|Cluster)`), ownStore},
		path:  "github.com/hibiken/asynq", starts: []string{"NewServer", "NewServerFromRedisClient"},
		versions: "0.24 to 0.26", timeout: "30m", attempts: 26,
	}
	libraries = []*library{river, asynq}
)

const (
	ownStore    = " works on the library's own store, which does not have the host's messages; " + useTheAPI
	useTheAPI   = "use the host's API instead: see docs/reference/api.md"
	patchPrefix = "guesthand_"
)

// programs makes the start of another program a refusal. A job could otherwise take the error for the program's own failure.
var programs = patch{"exec", lazy.Regexp(`^Cmd\.(Start|Std(in|out|err)Pipe)$`),
	" is not available, because a handler cannot run programs; use a Go package, or call a service"}

// applyPatches gives every program the permissions of files. In a worker program it also patches the job queue libraries, and
// the packages for HTTP, signals and other programs.
func (b *builder) applyPatches(ctx context.Context, packages []*pkg) error {
	patches := map[string]patch{"syscall": {folder: "syscall"}, "os": {folder: "os"}, "internal/syscall/unix": {folder: "syscallunix"}}
	isWorker := len(b.workers) > 0
	if isWorker {
		patches["net/http"] = patch{folder: "http"}
		patches["os/signal"] = patch{folder: "signal"}
		patches["os/exec"] = programs
	}
	if isWorker && b.sdk != sdkPath { // patch only the builder's own copy of the SDK, whose version is known
		patches[b.sdk+"/guesthttp"] = patch{folder: "guesthttp"}
		patches[b.sdk+"/internal/names"] = patch{folder: "names"}
	}
	for _, l := range b.workers {
		patches[l.path] = l.patch
	}
	for _, p := range packages {
		if change, ok := patches[p.ImportPath]; ok && p.Error == nil {
			if err := b.apply(ctx, p, change); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *builder) apply(ctx context.Context, p *pkg, change patch) error {
	if err := b.open(ctx, p); err != nil {
		return err
	}
	added, err := copyOf(guestFiles, "patches/"+change.folder, b.imports())
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a patch that only refuses has no files
		return err
	}
	replaced := map[string]bool{}
	for name, text := range added {
		for _, f := range parse(name, text).functions() {
			replaced[fullName(f)] = f.Name.Name != "init"
		}
		if err := b.put(filepath.Join(p.Dir, patchPrefix+name), text); err != nil {
			return err
		}
	}
	files, err := b.sources(p)
	if err != nil {
		return err
	}
	for _, s := range files {
		change.edit(s, replaced)
	}
	if change.refuses != nil {
		if err := b.addRefusal(p); err != nil {
			return err
		}
	}
	return b.save(files)
}

func (change patch) edit(s *source, replaced map[string]bool) {
	for _, f := range s.functions() {
		name := fullName(f)
		refused := !replaced[name] && change.refuses != nil && change.refuses.MatchString(name)
		if refused {
			s.insert(s.FileEnd, "\n"+s.refusing(f, change.folder+"'s "+name+change.why))
		}
		if refused || replaced[name] {
			s.replace(f.Name, "original"+strings.ToUpper(f.Name.Name[:1])+f.Name.Name[1:])
		}
	}
}

// addRefusal adds the function guesthandRefuse to a package. The functions that source.refusing generates call it.
func (b *builder) addRefusal(p *pkg) error {
	text, err := fs.ReadFile(guestFiles, "patches/refusal/refusal.go")
	if err != nil {
		return err
	}
	own := strings.Replace(withVersion(string(text)), "package refusal", "package "+p.Name, 1)
	return b.put(filepath.Join(p.Dir, patchPrefix+"refusal.go"), own)
}
