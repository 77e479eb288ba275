package embeddeddriver

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// descriptionFile has a description as JSON, and then its CRC-32 in little endian.
	descriptionFile = "description"
	// The server has a folder in consumersDir for each consumer, with its position in positionFile.
	consumersDir = "obs"
	positionFile = "o.dat"
)

// description has the small files of a stream, which the server replaces without a sync.
type description struct {
	Settings  []byte
	Consumers map[string]consumerFiles // by name
	First     uint64                   // the messages before this sequence are deleted
	// Stopped is true after a clean stop. Blocks then has the size of each block by its index, in place of the links.
	Stopped bool          `json:",omitempty"`
	Blocks  map[int]int64 `json:",omitempty"`
}

type consumerFiles struct{ Settings, Position []byte }

// describe reads the small files of the stream. Unless all is true, it leaves out the consumers that expire when they are idle: a fair
// queue has one for each customer, and makes them again.
func (s *shadowStream) describe(all bool) (*description, error) {
	settings, err := os.ReadFile(filepath.Join(s.live, server.JetStreamMetaFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoStream
	}
	if err != nil {
		return nil, err
	}
	names, err := readNames(filepath.Join(s.live, consumersDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	d := &description{Settings: settings, Consumers: map[string]consumerFiles{}}
	temporary := map[string]bool{}
	for _, name := range names {
		if temporary[name] = !all && s.temporary[name]; temporary[name] {
			continue
		}
		var c consumerFiles
		dir := filepath.Join(s.live, consumersDir, name)
		if c.Settings, err = readIfThere(filepath.Join(dir, server.JetStreamMetaFile)); err != nil {
			return nil, err
		}
		var info server.FileConsumerInfo
		if json.Unmarshal(c.Settings, &info) != nil { // it is being made or deleted, or a power cut has emptied the file
			continue
		}
		if temporary[name] = !all && info.InactiveThreshold > 0; temporary[name] {
			continue
		}
		if c.Position, err = readIfThere(filepath.Join(dir, positionFile)); err != nil {
			return nil, err
		}
		d.Consumers[name] = c
	}
	s.temporary = temporary
	return d, nil
}

// stream returns the settings of the stream, or none if they are damaged.
func (d *description) stream() (info server.FileStreamInfo) {
	if json.Unmarshal(d.Settings, &info) != nil {
		return server.FileStreamInfo{}
	}
	return info
}

// forgetPositions lets the consumers of a work queue begin again. It has only unfinished messages, and their tallies have the delays.
func (d *description) forgetPositions() {
	if d.stream().Retention != server.WorkQueuePolicy {
		return
	}
	for name, c := range d.Consumers {
		d.Consumers[name] = consumerFiles{Settings: c.Settings}
	}
}

// save writes a description to the disk unless it is there, and reports whether it has.
func (s *shadowStream) save(d *description) (saved bool, err error) {
	text, err := json.Marshal(d)
	if err != nil {
		return false, err
	}
	sum := crc32.ChecksumIEEE(text)
	if sum == s.described {
		return false, nil
	}
	if s.described == 0 { // the folders may be new
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return false, err
		}
		for _, dir := range []string{s.live, filepath.Dir(s.live), filepath.Dir(s.dir)} {
			if err := syncPath(dir); err != nil && !errors.Is(err, fs.ErrNotExist) { // the stream has just been deleted
				return false, err
			}
		}
	}
	if err := writeSynced(filepath.Join(s.dir, descriptionFile), binary.LittleEndian.AppendUint32(text, sum)); err != nil {
		return false, err
	}
	s.described = sum
	return true, nil
}

// load returns the description on the disk, or nil if it is missing or damaged.
func (s *shadowStream) load() (*description, error) {
	file, err := readIfThere(filepath.Join(s.dir, descriptionFile))
	end := len(file) - crc32.Size
	if err != nil || end <= 0 || crc32.ChecksumIEEE(file[:end]) != binary.LittleEndian.Uint32(file[end:]) {
		return nil, err
	}
	s.described = binary.LittleEndian.Uint32(file[end:])
	d := &description{}
	return d, json.Unmarshal(file[:end], d)
}
