# The helper library. Link the target `whitewater`, and include <whitewater.h>.
find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET GLOBAL jansson>=2.13)

add_library(whitewater STATIC
  journal.c json.c launch.c messages.c process.c raft_log.c server.c state_lines.c store.c
  ticker.c)
target_compile_features(whitewater PUBLIC c_std_23)
target_compile_definitions(whitewater PRIVATE _GNU_SOURCE)
target_include_directories(whitewater PUBLIC .)
target_link_libraries(whitewater PUBLIC PkgConfig::JANSSON Threads::Threads)
