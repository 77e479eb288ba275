package author

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

const (
	goSDK            = "github.com/guesthand/guesthand/abi/guest/go"
	awsLambda        = "github.com/aws/aws-lambda-go/lambda"
	awsLambdaContext = awsLambda + "context"
)

// goBuild compiles a Go program that calls lambda.Start. The compiler reads its changes from an overlay, so the project
// stays as it is.
type goBuild struct {
	ctx     context.Context
	dir     string            // of the package main
	temp    string            // for the overlay's files and the module
	overlay map[string]string // from a file of the project to the one that replaces it
}

// goPackage is a part of what `go list` prints.
type goPackage struct {
	Dir           string
	Module        struct{ Path, Dir string }
	GoFiles, Deps []string
}

// buildGo returns the module for the package of a file.
func buildGo(ctx context.Context, file string) (_ []byte, err error) {
	temp, err := os.MkdirTemp("", "guesthand-build-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	b := goBuild{ctx: ctx, dir: filepath.Dir(file), temp: temp, overlay: map[string]string{}}
	p, err := b.list()
	if err != nil {
		return nil, err
	}
	sdk, err := b.provideSDK(p)
	if err != nil {
		return nil, err
	}
	if p, err = b.list(); err != nil { // without what only AWS's runtime imports
		return nil, err
	}
	if !slices.Contains(p.Deps, sdk+"/lambda") {
		return nil, fmt.Errorf("the package of %s does not import %s; build other handlers in Go as docs/go.md says",
			file, awsLambda)
	}
	// Go runs init functions in the order of their files' names, and main needs them all.
	if err := b.put(filepath.Join(p.Dir, "zzzz_guesthand.go"), goStart(sdk, p.Deps)); err != nil {
		return nil, err
	}
	module := filepath.Join(temp, "module.wasm")
	language := "-gcflags=" + p.Module.Path + "/guesthand/...=-lang=go1.24" // the project's go.mod may name an older one
	if _, err := b.run("build", "-buildmode=c-shared", "-ldflags=-s -w", language, "-o", module); err != nil {
		return nil, err
	}
	return os.ReadFile(module)
}

// provideSDK returns the SDK's import path, and lets the package import its lambda. If the project does not require the
// SDK, it gets a copy where `guesthand new` puts one.
func (b *goBuild) provideSDK(p goPackage) (sdk string, err error) {
	sdk = goSDK
	if !slices.Contains(p.Deps, goSDK) || !b.exists(goSDK) {
		sdk = p.Module.Path + "/guesthand"
	}
	imports := strings.NewReplacer(`"`+awsLambda+`"`, `"`+sdk+`/lambda"`, `"`+goSDK, `"`+sdk)
	add := func(from fs.FS, file, to string) error {
		source, err := fs.ReadFile(from, file)
		if err != nil {
			return err
		}
		return b.put(to, imports.Replace(string(source)))
	}
	for _, file := range p.GoFiles {
		if err := add(os.DirFS(p.Dir), file, filepath.Join(p.Dir, file)); err != nil {
			return "", err
		}
	}
	if sdk == goSDK {
		return sdk, nil
	}
	return sdk, fs.WalkDir(guest.Files, "go", func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return add(guest.Files, file, filepath.Join(p.Module.Dir, "guesthand", strings.TrimPrefix(file, "go/")))
	})
}

// goStart returns a file that runs main at the module's start. It imports only what the program has already.
func goStart(sdk string, deps []string) string {
	imports, identify := fmt.Sprintf("_lambda %q\n", sdk+"/lambda"), "nil"
	if slices.Contains(deps, "net/http") {
		imports += fmt.Sprintf("_ %q\n", sdk+"/guesthttp")
	}
	if slices.Contains(deps, awsLambdaContext) {
		imports += fmt.Sprintf("_context \"context\"\n_aws %q\n", awsLambdaContext)
		identify = "func(ctx _context.Context, id, arn string) _context.Context {\n" +
			"return _aws.NewContext(ctx, &_aws.LambdaContext{AwsRequestID: id, InvokedFunctionArn: arn})\n}"
	}
	return fmt.Sprintf("package main\nimport (\n%s)\nfunc init() { _lambda.Prepare(main, %s) }\n", imports, identify)
}

// put adds a file to the overlay.
func (b *goBuild) put(file, source string) error {
	b.overlay[file] = filepath.Join(b.temp, strconv.Itoa(len(b.overlay))+filepath.Base(file))
	return os.WriteFile(b.overlay[file], []byte(source), 0o600)
}

func (b *goBuild) list() (p goPackage, err error) {
	out, err := b.run("list", "-e", "-json=Dir,Module,GoFiles,Deps")
	if err == nil {
		err = json.Unmarshal(out, &p)
	}
	if err == nil && p.Module.Path == "" {
		err = fmt.Errorf("the folder %s is not a package of a Go module; run go mod init", b.dir)
	}
	return p, err
}

func (b *goBuild) exists(pkg string) bool {
	_, err := b.run("list", "-find", pkg)
	return err == nil
}

// run runs a command of Go with the overlay.
func (b *goBuild) run(verb string, args ...string) ([]byte, error) {
	overlay := filepath.Join(b.temp, "overlay.json")
	text, err := json.Marshal(map[string]any{"Replace": b.overlay})
	if err := errors.Join(err, os.WriteFile(overlay, text, 0o600)); err != nil {
		return nil, err
	}
	c := exec.CommandContext(b.ctx, "go", append([]string{verb, "-overlay", overlay}, args...)...)
	c.Dir = b.dir
	c.Env = append(c.Environ(), "GOOS=wasip1", "GOARCH=wasm", "CGO_ENABLED=0")
	var talk bytes.Buffer
	c.Stderr = &talk
	out, err := c.Output()
	if err == nil {
		return out, nil
	}
	said := talk.String()
	for file, replacement := range b.overlay {
		said = strings.ReplaceAll(said, replacement, file)
	}
	return nil, fmt.Errorf("go %s: %w\n%s", verb, err, strings.TrimSpace(said))
}
