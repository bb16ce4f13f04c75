package layout

import (
	"reflect"
	"strings"

	"whitewater.lab/solution"
)

// field is a field that is no struct.
type field struct {
	Path
	Type reflect.Type
	tag  string
}

func (f field) isInteger() bool {
	return f.Type.Kind() >= reflect.Int && f.Type.Kind() <= reflect.Uint64
}

// fieldsOf lists the fields of a struct, and those of the solution's structs and the atomics within it.
func fieldsOf(t reflect.Type, parent field, ancestors ...reflect.Type) (fields []field) {
	for _, ancestor := range ancestors {
		if t == ancestor {
			return nil
		}
	}

	for i := 0; i < t.NumField(); i++ {
		declared := t.Field(i)
		name := strings.TrimPrefix(parent.Name+"."+declared.Name, ".")
		indexes := append(append([]int{}, parent.Fields...), i)
		next := field{Path{name, indexes}, solution.Direct(declared.Type), declared.Tag.Get("whitewater")}
		if t.PkgPath() == "sync/atomic" {
			next.tag = parent.tag
		}

		origin := next.Type.PkgPath()
		isOpen := origin == "" || origin == "sync/atomic" || strings.HasPrefix(origin, "solution/") && !solution.Mentions(next.Type.String(), "persister")
		switch {
		case next.Type.Kind() != reflect.Struct:
			fields = append(fields, next)
		case isOpen:
			fields = append(fields, fieldsOf(next.Type, next, append(ancestors, t)...)...)
		}
	}
	return fields
}
