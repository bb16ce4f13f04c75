#!/bin/sh
# One plan, shared by the tasks of a Slurm array:
#
#   sbatch soak.sbatch
#   whitewater soak merge soaks/JOB --known known.toml    # when all tasks have ended
#
#SBATCH --job-name=whitewater
#SBATCH --array=1-20
#SBATCH --cpus-per-task=2
#SBATCH --time=12:00:00
#SBATCH --requeue
touch known.toml
# After a node failure, the task is requeued and resumes: `soaks` is on a shared file system.
# Runs count up from --seed, so each job gets a million seeds of its own.
whitewater soak --runs 100000 --for 11h --system ./my-raft.toml --mode lockstep --known known.toml \
  --seed "$((SLURM_ARRAY_JOB_ID * 1000000))" --shard "$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_TASK_COUNT" \
  --out "soaks/$SLURM_ARRAY_JOB_ID/$SLURM_ARRAY_TASK_ID"
