module driver

go 1.24

require my-raft v0.0.0

replace my-raft => ../../go
