// Package overflow keeps payloads in a temporary file, for brokers that cannot bound by bytes what they send.
package overflow

import (
	"errors"
	"fmt"
	"os"
)

// File has the payloads. Its methods must not be called concurrently.
type File struct {
	Dir string // "": the system's folder

	file  *os.File // nil while there is no payload
	named bool     // the system could not remove the file while it was open
	end   int64
	count int
}

// Extent is the place of a payload in the file. Its Size is 0 for a payload that is in memory.
type Extent struct {
	offset int64
	Size   int
}

// Put adds a payload.
func (o *File) Put(payload []byte) (Extent, error) {
	if o.file == nil {
		f, err := os.CreateTemp(o.Dir, ".guesthand-overflow-")
		if err != nil {
			return Extent{}, err
		}
		o.file = f
		o.named = os.Remove(f.Name()) != nil
	}
	if _, err := o.file.WriteAt(payload, o.end); err != nil {
		return Extent{}, errors.Join(err, o.closeIfEmpty())
	}
	at := Extent{o.end, len(payload)}
	o.end += int64(at.Size)
	o.count++
	return at, nil
}

// Read returns a payload.
func (o *File) Read(at Extent) ([]byte, error) {
	payload := make([]byte, at.Size)
	if _, err := o.file.ReadAt(payload, at.offset); err != nil { // also if the file is closed
		return nil, fmt.Errorf("read a payload back from the disk: %w", err)
	}
	return payload, nil
}

// Take returns a payload, which it then forgets.
func (o *File) Take(at Extent) ([]byte, error) {
	payload, err := o.Read(at)
	if err != nil {
		return nil, err
	}
	o.count--
	return payload, o.closeIfEmpty()
}

func (o *File) closeIfEmpty() error {
	if o.count > 0 {
		return nil
	}
	return o.Close()
}

// Close forgets all payloads.
func (o *File) Close() error {
	if o.file == nil {
		return nil
	}
	err := o.file.Close()
	if o.named {
		err = errors.Join(err, os.Remove(o.file.Name()))
	}
	*o = File{Dir: o.Dir}
	return err
}
