package python

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/cmd/guesthand/internal/script"
	"github.com/guesthand/guesthand/host/engine"
)

// takeDjangoFolders adds the folders of templates and translations that Django's settings name.
func (b *builder) takeDjangoFolders(e *engine.Engine) {
	namesFolders := func(source []byte) bool {
		return bytes.Contains(source, []byte("DIRS")) || bytes.Contains(source, []byte("LOCALE_PATHS"))
	}
	if !b.contains("django") || !slices.ContainsFunc(b.own, namesFolders) {
		return
	}
	script.Doing(b.ctx, "reading Django's settings")
	folders, err := b.askDjango(e)
	if err != nil {
		b.log.Warn(fmt.Sprintf("Django's settings cannot be read here: %s\n"+
			"if they name other folders than templates and locale, add those with --include", err))
	}
	for folder := range strings.Lines(folders) {
		b.takeFolder(path.Join("/", strings.TrimSuffix(folder, "\n"))[1:])
	}
}

// askDjango runs the settings in a module without permissions, because they are code.
func (b *builder) askDjango(e *engine.Engine) (string, error) {
	probe := guest.PythonModule{Name: "_probe", File: "/_probe.py", Source: fmt.Appendf(nil,
		"from _celery.django import folders_for_build\ndef handle(message): return folders_for_build(%q)\n", b.script)}
	wasm, err := guest.Python(slices.Concat([]guest.PythonModule{probe}, b.modules, b.files))
	if err != nil {
		return "", err
	}
	m, err := e.Load(b.ctx, wasm, engine.Config{Job: "build", Memory: 512 << 20, Timeout: 2 * time.Minute,
		StartTimeout: time.Minute, Values: b.values})
	if err != nil {
		return "", err
	}
	defer m.Close()
	call := &engine.Call{Input: engine.Input{Logger: slog.New(slog.DiscardHandler)}}
	defer context.AfterFunc(b.ctx, func() { call.Stop(abi.Cancelled) })()
	r := m.Run(call)
	if r.End.Word() != abi.Success.String() {
		return "", errors.New(r.End.Text)
	}
	return string(r.Output), nil
}
