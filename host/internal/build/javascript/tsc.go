package javascript

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
)

// tscTimeout limits the time for one run of tsc.
const tscTimeout = 10 * time.Minute

// compiler runs the project's own TypeScript compiler, tsc, for the files that need decorator metadata. The metadata depends
// on the types in other files, which esbuild does not know.
type compiler struct {
	handler string // the path of the handler's file, with links resolved
	root    string // see Options.Root

	mu      sync.Mutex        // esbuild loads files in many goroutines
	temp    string            // the folder with the outputs of tsc, each under the absolute path of its source
	outputs map[string]string // the output folder below temp for each tsconfig.json
	failure error             // why tsc could not run; esbuild then compiles the decorators without metadata
}

// prepared returns the text that esbuild must read in place of a TypeScript file, so that the file has the same meaning as
// under tsc.
func (c *compiler) prepared(ctx context.Context, file string, source []byte, loader api.Loader) ([]byte, error) {
	config, err := readTSConfig(nearest(c.root, filepath.Dir(file), "tsconfig.json"))
	if err != nil {
		return nil, err
	}
	if config.isOn("emitDecoratorMetadata") && hasDecorators(source, loader) {
		if c.root != "" {
			return nil, fmt.Errorf("%s needs the project's tsc for emitDecoratorMetadata, but --root runs nothing outside the sandbox; "+
				"let its author compile the project, and build the JavaScript", filepath.Base(file))
		}
		source = c.compiled(ctx, file, source, config)
	}
	if config.importsByRequire() {
		source = withPlainNamespaces(filepath.Dir(file), source, loader)
	}
	if config.makesCommonJS(file, nearest(c.root, filepath.Dir(file), "package.json")) {
		return asCommonJS(file, source, loader, config)
	}
	return source, nil
}

// compiled returns the JavaScript that tsc makes of a file, with an inline source map. If tsc has failed, compiled returns
// the unchanged source.
func (c *compiler) compiled(ctx context.Context, file string, source []byte, config tsconfig) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure != nil {
		return source
	}
	code, err := c.read(file, config)
	if errors.Is(err, fs.ErrNotExist) {
		code, err = c.run(ctx, file, config)
	}
	if err != nil {
		c.failure = err
		return source
	}
	return withOwnNames(code)
}

func (c *compiler) close() error { return os.RemoveAll(c.temp) }

var compiledExtensions = map[string]string{".ts": ".js", ".tsx": ".jsx", ".mts": ".mjs", ".cts": ".cjs"}

// read returns what an earlier run of tsc has made of a file. A run also compiles all files that its own files import, so
// most files need no run of their own.
func (c *compiler) read(file string, config tsconfig) ([]byte, error) {
	dir, ok := c.outputs[config.file]
	if !ok {
		return nil, fs.ErrNotExist
	}
	ext := filepath.Ext(file)
	name := strings.TrimSuffix(strings.TrimPrefix(file, filepath.VolumeName(file)), ext)
	output := filepath.Join(dir, name+compiledExtensions[ext])
	code, err := bounded.Text.Read(output)
	if err != nil {
		return nil, err
	}
	return withSourceMap(code, output+".map", filepath.Base(file))
}

func (c *compiler) run(ctx context.Context, file string, config tsconfig) (code []byte, err error) {
	dir := installed("typescript", filepath.Dir(file))
	m := readManifest(dir)
	if dir == "" || m == nil {
		return nil, errors.New("the package typescript is not installed")
	}
	if c.temp == "" {
		if c.temp, err = scratch.MakeDir("guesthand-tsc-"); err != nil {
			return nil, err
		}
		c.outputs = map[string]string{}
	}
	if c.outputs[config.file] == "" {
		c.outputs[config.file] = filepath.Join(c.temp, fmt.Sprint(len(c.outputs)))
	}
	project := filepath.Join(c.temp, "tsconfig.json")
	if err := c.writeProject(project, file, config, fmt.Sprint(m.Version)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, tscTimeout)
	defer cancel()
	said, failed := exec.CommandContext(ctx, "node", filepath.Join(dir, "bin", "tsc"), "-p", project).CombinedOutput()
	// Type errors make tsc fail, but tsc still writes its whole output. A build does not check types, so only a missing
	// output is an error.
	if code, err = c.read(file, config); err != nil {
		return nil, fmt.Errorf("tsc did not compile %s: %w %.1000s", filepath.Base(file), cmp.Or(ctx.Err(), failed, err), said)
	}
	return code, ctx.Err()
}

// writeProject writes a tsconfig.json for a run of tsc. The file extends the author's, and tells tsc to leave modules and
// JSX unchanged for esbuild.
func (c *compiler) writeProject(project, file string, config tsconfig, version string) error {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return fmt.Errorf("typescript has the version %q: %w", version, err)
	}
	since := func(a, b int) bool { return major > a || (major == a && minor >= b) }
	options := map[string]any{
		"outDir": c.outputs[config.file], "rootDir": filepath.VolumeName(file) + "/", "outFile": nil,
		"noEmit": false, "noEmitOnError": false, "noEmitHelpers": false, "importHelpers": false,
		"declaration": false, "declarationMap": false, "emitDeclarationOnly": false, "declarationDir": nil,
		"composite": false, "incremental": false, "tsBuildInfoFile": nil,
		"sourceMap": true, "inlineSourceMap": false, "inlineSources": false,
		"module": "esnext", "moduleResolution": "node", "jsx": "preserve", "newLine": "lf", "removeComments": true,
		"skipLibCheck": true, "types": []string{},
	}
	if config.hasOldTarget() || (config.word("target") == "" && !since(6, 0)) {
		options["target"] = "es2020"
	}
	if since(5, 4) {
		options["module"] = "preserve"
		options["moduleResolution"] = "bundler"
	}
	if since(5, 6) {
		options["noCheck"] = true
	}
	files := []string{file}
	if compiledExtensions[filepath.Ext(c.handler)] != "" {
		files = append(files, c.handler)
	}
	node := installed("@types/node", filepath.Dir(file))
	if node != "" { // the metadata of a Buffer needs Node's types
		files = append(files, filepath.Join(node, "index.d.ts"))
	}
	text, err := json.Marshal(map[string]any{"extends": config.file, "compilerOptions": options, "files": files, "include": []string{}})
	if err != nil {
		return err
	}
	return os.WriteFile(project, text, 0o600)
}
