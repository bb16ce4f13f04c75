module whitewater.lab

go 1.18
