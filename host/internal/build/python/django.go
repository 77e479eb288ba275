package python

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine"
	script "github.com/guesthand/guesthand/host/internal/build"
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
	for _, folder := range folders {
		b.takeFolder(path.Join("/", folder)[1:])
	}
}

// askDjango runs the settings in a module without permissions, because they are code.
func (b *builder) askDjango(e *engine.Engine) ([]string, error) {
	wasm, err := guest.Python(slices.Concat(b.modules, b.files))
	if err != nil {
		return nil, err
	}
	survey := b.newSurvey(wasm)
	found, err := survey.ask(b.ctx, e, engine.Config{Job: "build", Values: b.values}, true)
	switch {
	case err != nil:
		return nil, err
	case found.Folders == nil && len(found.Obstacles) > 0:
		return nil, errors.New(found.Obstacles[len(found.Obstacles)-1].What)
	}
	return found.Folders, nil
}
