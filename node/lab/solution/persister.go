package solution

import (
	"encoding/json"
	"reflect"
	"unsafe"
)

// Persister is the solution's own, which it may have extended.
type Persister struct {
	pointer reflect.Value
	// fields hold its contents. Locks and other fields that are not plain data are left out.
	fields []reflect.Value
}

// Contents has the value of each field of a Persister.
type Contents [][]byte

// NewPersister calls MakePersister, and restores the contents if there are any.
func (s Solution) NewPersister(contents Contents) *Persister {
	p := &Persister{pointer: reflect.ValueOf(s.MakePersister).Call(nil)[0]}
	for i, value := 0, p.pointer.Elem(); i < value.NumField(); i++ {
		// This gives access to an unexported field.
		field := reflect.NewAt(value.Field(i).Type(), unsafe.Pointer(value.Field(i).UnsafeAddr())).Elem()
		if kind := field.Kind(); kind != reflect.Struct && kind != reflect.Pointer && kind != reflect.Func && kind != reflect.Chan {
			p.fields = append(p.fields, field)
		}
	}

	for i, data := range contents {
		if bytes, isBytes := p.fields[i].Addr().Interface().(*[]byte); !isBytes {
			_ = json.Unmarshal(data, p.fields[i].Addr().Interface())
		} else if len(data) > 0 {
			*bytes = append([]byte{}, data...)
		}
	}
	return p
}

// Contents copies the fields. No goroutine may be changing them.
func (p *Persister) Contents() Contents {
	contents := make(Contents, len(p.fields))
	for i, field := range p.fields {
		if bytes, isBytes := field.Interface().([]byte); isBytes {
			contents[i] = append([]byte{}, bytes...)
		} else {
			contents[i], _ = json.Marshal(field.Interface())
		}
	}
	return contents
}

// HasLock reports whether a lock is the Persister's.
func (p *Persister) HasLock(lock unsafe.Pointer) bool { return Holds(p.pointer.Elem(), uintptr(lock)) }

func (p *Persister) RaftStateSize() int {
	return p.pointer.Interface().(interface{ RaftStateSize() int }).RaftStateSize()
}

func (p *Persister) ReadSnapshot() []byte {
	return p.pointer.Interface().(interface{ ReadSnapshot() []byte }).ReadSnapshot()
}
