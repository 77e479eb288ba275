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
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

// tscTimeout bounds one run of the compiler.
const tscTimeout = 10 * time.Minute

// compiler runs the project's own TypeScript for the files that need decorator metadata. That depends on the types in
// other files, which esbuild does not know.
type compiler struct {
	handler string // the script's path, without links
	root    string // see Options.Root

	mu      sync.Mutex        // esbuild loads in many goroutines
	temp    string            // has the outputs, at their sources' absolute paths
	outputs map[string]string // the folder in temp, by tsconfig.json
	failure error             // why esbuild compiles the decorators, without metadata
}

var decorator = regexp.MustCompile(`(?m)(?:^\s*|[;{}(,]\s*|export\s+)@[\w$]`)

// prepared returns what esbuild must read to give a file in TypeScript the meaning that it has under tsc.
func (c *compiler) prepared(ctx context.Context, file string, source []byte, loader api.Loader) ([]byte, error) {
	if !decorator.Match(source) && !namespaceImport.Match(source) {
		return source, nil
	}
	config, err := readTSConfig(nearest(c.root, filepath.Dir(file), "tsconfig.json"))
	if err != nil {
		return nil, err
	}
	if config.isOn("emitDecoratorMetadata") && findCode(decorator, source, loader) != nil {
		if c.root != "" {
			return nil, fmt.Errorf("%s needs the project's tsc for emitDecoratorMetadata, but --root runs nothing outside the sandbox; "+
				"let its author compile the project, and build the JavaScript", filepath.Base(file))
		}
		source = c.compiled(ctx, file, source, config)
	}
	if config.importsByRequire() {
		source = withPlainNamespaces(filepath.Dir(file), source, loader)
	}
	return source, nil
}

// compiled returns a file as JavaScript with a source map, or its source if the compiler has failed.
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

// read returns the output of an earlier run. Each run compiles all that its files import.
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
		if c.temp, err = os.MkdirTemp("", "guesthand-tsc-"); err != nil {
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
	// Errors in types fail the command, but leave its output whole. build does not check types.
	if code, err = c.read(file, config); err != nil {
		return nil, fmt.Errorf("tsc did not compile %s: %w %.1000s", filepath.Base(file), cmp.Or(ctx.Err(), failed, err), said)
	}
	return code, ctx.Err()
}

// writeProject writes a tsconfig.json that extends the author's, and leaves modules and JSX to esbuild.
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
		options["module"], options["moduleResolution"] = "preserve", "bundler"
	}
	if since(5, 6) {
		options["noCheck"] = true
	}
	files := []string{file}
	if compiledExtensions[filepath.Ext(c.handler)] != "" {
		files = append(files, c.handler)
	}
	if node := installed("@types/node", filepath.Dir(file)); node != "" { // for Buffer
		files = append(files, filepath.Join(node, "index.d.ts"))
	}
	text, err := json.Marshal(map[string]any{"extends": config.file, "compilerOptions": options, "files": files, "include": []string{}})
	if err != nil {
		return err
	}
	return os.WriteFile(project, text, 0o600)
}
