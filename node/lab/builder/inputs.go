package main

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
)

// inputs has every file that the build has read or looked for. `DIR/*.go` stands for a listing.
var inputs []string

// goPackage is a part of the output of `go list -json`.
type goPackage struct {
	Dir                        string
	SFiles, HFiles, EmbedFiles []string
	Module                     *goModule
}

type goModule struct {
	GoMod, Version string
	Replace        *goModule
}

// addDependencies adds the packages that were not copied, but compiled in place: those that the
// solution's go.mod replaces by a directory. The module cache never changes.
func addDependencies(module, adapter string) {
	list := exec.Command("go", "list", "-mod=mod", "-buildvcs=false", "-deps", "-json", "./"+mainPackage)
	list.Dir = module
	packages := json.NewDecoder(bytes.NewReader(must(list.Output())))

	for packages.More() {
		var p goPackage
		check(packages.Decode(&p))
		isLocal := p.Module != nil && p.Module.Replace != nil && p.Module.Replace.Version == ""
		if !isLocal || strings.HasPrefix(p.Dir, adapter) {
			continue
		}

		inputs = append(inputs, filepath.Join(p.Dir, "*.go"), p.Module.GoMod)
		for _, names := range [][]string{p.SFiles, p.HFiles, p.EmbedFiles} {
			for _, name := range names {
				inputs = append(inputs, filepath.Join(p.Dir, name))
			}
		}
	}
}

func writeInputs(depfile string) {
	if depfile != "" {
		write(depfile, strings.Join(inputs, "\n")+"\n")
	}
}
