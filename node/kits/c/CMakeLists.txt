cmake_minimum_required(VERSION 4.4)
project(my-raft C) # For C++, add CXX.
set(CMAKE_C_STANDARD 23)
set(CMAKE_CXX_STANDARD 23)
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_LESS 16)
  message(FATAL_ERROR "This node needs GCC 16 or later, but ${CMAKE_C_COMPILER} is ${CMAKE_C_COMPILER_VERSION}.")
endif()

# whitewater needs the debug information for coverage and stack traces. Assertions stay enabled.
add_compile_options(-g -O1 -Wall -Wextra)

set(SANITIZE "" CACHE STRING "Sanitizers, such as address,undefined or thread")
if(SANITIZE)
  add_compile_options(-fsanitize=${SANITIZE} -fno-omit-frame-pointer)
  add_link_options(-fsanitize=${SANITIZE})
endif()

add_subdirectory(whitewater)
add_executable(my-raft main.c)
target_link_libraries(my-raft PRIVATE whitewater)

# Runs the seeds in lockstep. After a violation, the output ends with the replay command.
set(SEEDS 1..101 CACHE STRING "The seeds of the test")
enable_testing()
add_test(NAME faults
  COMMAND sh -c [[exec "${WHITEWATER:-whitewater}" "$@"]] sh
    run --system system.toml --mode lockstep --seed ${SEEDS} --until violation
  WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
