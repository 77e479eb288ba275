package engine

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/gorandom"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/image"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// The cold snapshot of a module can be stored, so that the next load of the same module need not start it. The store returns
// only bytes that this program has written for the same result of aboutStart. They are a storedStart, and then the image's pages.

// storedStart is what a start has left outside its memory.
type storedStart struct {
	Layout  image.Layout
	Globals []uint64
	Files   *tmpfs.Stored

	Clock    int64
	Settings map[string][]string // a setting that is not set has no element, because gob cannot encode nil

	Random            *gorandom.Stored
	HashKeys          []uint32
	StartedPerMessage bool

	Declared     map[string]string
	Program      declared.Program
	Capabilities map[string]map[any]any // Module.startState
	Info         StartInfo
}

// Images has one image for each job. about stands for everything that the image depends on.
type Images interface {
	// Get calls read if the job may have such an image, and reports whether read has succeeded. The reader returns only
	// bytes that Put has written, in their order, but it may fail before their end.
	Get(job string, about []byte, read func(io.Reader) error) bool
	// Put replaces the job's image by the size bytes from write, if there is room for them.
	Put(job, customer string, about []byte, size int64, write func(io.Writer) error)
}

// imageStore returns where the module's image is stored, or nil if a stored image would be wrong or useless.
func (m *Module) imageStore() Images {
	_, warms := m.program.sections[samples.Section]                            // a warm image needs more of the start than a snapshot has
	startVaries := m.folders != nil || (m.cfg.Origin != nil && !m.cfg.Durable) // by the folders' files, or by each load's new origin
	// A job has only one image, which an earlier version must not replace. A worker instance has none.
	if warms || startVaries || m.cfg.Earlier || m.kind.Background {
		return nil
	}
	return m.cfg.Images
}

// aboutStart returns a hash of everything that a start can see. It takes the whole Config, so that a new setting counts too. The
// hash depends on the secrets, so it must not be stored or logged.
func (m *Module) aboutStart() []byte {
	h := sha256.New()
	fmt.Fprintf(h, "%#v\n%#v\n%q\n", m.cfg.plainValues(), m.cfg.Origin, slices.Sorted(maps.Keys(m.grants)))
	fmt.Fprintf(h, "%q %q %q %d\n", m.program.digest, m.program.code.Identity(), m.kind.Name, os.Getpagesize())
	if b := m.base.Load(); b != nil {
		h.Write(b.fingerprint())
	}
	return h.Sum(nil)
}

// fingerprintOf returns the hash of a base's memory.
func fingerprintOf(s *snapshot) []byte {
	h := sha256.New()
	layout, _ := s.image.Layout()
	fmt.Fprintln(h, layout, s.globals)
	s.image.WriteTo(h) //nolint:errcheck // a hash never fails
	return h.Sum(nil)
}

// storeImage follows a start that has succeeded. No message has run yet.
func (m *Module) storeImage() {
	store, s := m.imageStore(), m.images.current()
	if store == nil || s == nil || s.image.Unshared() != nil {
		return
	}
	layout, size := s.image.Layout()
	start := storedStart{Layout: layout, Globals: s.globals, Files: s.files.Store(), Clock: s.taken.Clock, Settings: map[string][]string{},
		Random: gorandom.Store(s.random.runtime, s.random.packages), HashKeys: s.random.hashKeys, StartedPerMessage: s.random.startedPerMessage,
		Declared: m.Declarations(), Program: m.report.program.List(), Capabilities: map[string]map[any]any{}, Info: *m.Info().Start}
	for name, value := range s.taken.Settings {
		if start.Settings[name] = nil; value != nil {
			start.Settings[name] = []string{*value}
		}
	}
	for kind, state := range m.startState.Range {
		values := map[any]any{}
		for key, value := range state.(*sync.Map).Range {
			values[key] = value
		}
		start.Capabilities[kind.(string)] = values
	}
	var head bytes.Buffer
	if err := gob.NewEncoder(&head).Encode(start); err != nil {
		m.engine.logger.Debug("the image cannot be stored", logkey.Job, m.cfg.Job, logkey.Error, err)
		return
	}
	store.Put(m.cfg.Job, m.cfg.Customer, m.aboutStart(), int64(head.Len())+size, func(w io.Writer) error {
		if _, err := head.WriteTo(w); err != nil {
			return err
		}
		_, err := s.image.WriteTo(w)
		return err
	})
}

// recallImage takes the place of a start, if the store has the module's image. The module must have its base.
func (m *Module) recallImage() bool {
	store := m.imageStore()
	return store != nil && store.Get(m.cfg.Job, m.aboutStart(), m.readImage)
}

// readImage changes the module only when all bytes have arrived.
func (m *Module) readImage(from io.Reader) error {
	r := bufio.NewReader(from) // gob would make its own, and keep the beginning of the pages
	var start storedStart
	if err := gob.NewDecoder(r).Decode(&start); err != nil {
		return err
	}
	if len(start.Globals) != len(m.program.code.Globals) {
		return errors.New("it has other globals than the module")
	}
	s := &snapshot{globals: start.Globals, files: start.Files.Restore(), taken: tape.Image{Clock: start.Clock, Settings: tape.Settings{}}}
	for name, value := range start.Settings {
		if s.taken.Settings[name] = nil; len(value) > 0 {
			s.taken.Settings[name] = &value[0]
		}
	}
	s.random.runtime, s.random.packages = start.Random.Restore()
	s.random.hashKeys = start.HashKeys
	s.random.startedPerMessage = start.StartedPerMessage
	var under *image.Image
	if b := m.base.Load(); b != nil {
		under = b.snapshot.image
	}
	var err error
	if s.image, err = image.Read(start.Layout, r, m.program.maxMemory(m.cfg.Memory), under, m.engine.budget); err != nil {
		return err
	}
	m.declared.set(start.Declared)
	m.report.program.Restore(start.Program)
	for kind, values := range start.Capabilities {
		state := new(sync.Map)
		for key, value := range values {
			state.Store(key, value)
		}
		m.startState.Store(kind, state)
	}
	m.report.updateInfo(func(info *ModuleInfo) { info.Start = &start.Info })
	m.images.useCold(s)
	return nil
}
