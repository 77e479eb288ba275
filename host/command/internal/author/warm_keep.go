package author

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// A project keeps its warm image in a file with a copy of the module's samples section. A build copies those bytes back, and
// records nothing. So it needs no server, and neither the time nor the machine's speed gets into the module.

const (
	samplesExt     = ".samples"
	samplesSection = "guesthand.samples"
)

func samplesBeside(file string) string {
	return strings.TrimSuffix(file, filepath.Ext(file)) + samplesExt
}

// writeSamples copies the samples of the module with this name into their file.
func writeSamples(module string, wasm []byte) error {
	_, sections, err := rewrite.Strip(wasm)
	if err != nil {
		return err
	}
	file := samplesBeside(module)
	if err := build.ReplaceFile(file, sections[samplesSection]); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "note: build and deploy keep the warm image as long as %s exists\n", cli.Printable(file))
	return nil
}

// samplesFiles returns where a build looks for samples, in order. A module for a host has no file, so its samples may also be
// where a build for that host would have put the module.
func samplesFiles(g *cli.Globals, source, module string, forHost bool) []string {
	files := []string{samplesBeside(module), samplesBeside(source)}
	if forHost {
		if c, err := g.LoadIfThere(); err == nil && c != nil { // the host's configuration need not be usable here
			files = append(files, samplesBeside(filepath.Join(c.Plugins, filepath.Base(module))))
		}
	}
	return files
}

// keepWarm gives a built module the samples in the first of the files that exists. If they do not pass the checks of test
// --warm, it warns and leaves them out, because a host checks less. It does not fail then, since new samples need a module.
func keepWarm(ctx context.Context, r build.Request, wasm []byte, files []string) ([]byte, *warmStats, error) {
	for _, file := range files {
		section, err := bounded.Module.Read(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		warm, err := rewrite.WithSection(wasm, samplesSection, section)
		if err != nil {
			return nil, nil, err
		}
		checkStoredSecrets(file, section)
		r.Progress.Step("checking the warm image of " + file)
		stats, err := checkWarm(ctx, r, warm)
		switch {
		case err != nil:
			return nil, nil, &build.Error{Err: fmt.Errorf("%s: %w", file, err), Hint: "to build without a warm image, delete that file"}
		case stats.Refused != "":
			r.Log.Warn(fmt.Sprintf("the module gets no warm image from %s: %s\n"+
				"if the samples are out of date, run guesthand test --warm again; to do without, delete that file", file, stats.Refused))
			return wasm, stats, nil
		}
		fmt.Fprintf(os.Stderr, "%s: %s\n", cli.Printable(file), stats)
		return warm, stats, nil
	}
	return wasm, nil, nil
}

// checkWarm starts a module with samples. A lack of time is an error and no refusal, or a slow machine would change the module.
func checkWarm(ctx context.Context, r build.Request, wasm []byte) (*warmStats, error) {
	if r.SkipStart || r.Config.Instances == engine.Worker {
		return &warmStats{Refused: "the module is not started here, so its samples cannot be checked"}, nil
	}
	m, err := r.Engine.Load(ctx, wasm, r.Config)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	err = m.Start(tape.WithVariations(ctx))
	switch {
	case errors.As(err, new(*engine.StartError)) && engine.CauseOf(err) != startfail.Timeout:
		return &warmStats{Refused: "the module does not start here, so its samples cannot be checked"}, nil
	case err != nil:
		return nil, err
	}
	return warmStatsOf(m.Info().Warm), nil
}
