cmake_minimum_required(VERSION 4.4)
project(libraft-node C)
add_compile_options(-g -O1 -Wall -Wextra)

add_subdirectory(../../../node/kits/c/whitewater whitewater)
find_package(PkgConfig REQUIRED)
pkg_check_modules(RAFT REQUIRED IMPORTED_TARGET raft libuv)

add_executable(libraft-node main.c storage.c)
target_link_libraries(libraft-node PRIVATE whitewater PkgConfig::RAFT)
