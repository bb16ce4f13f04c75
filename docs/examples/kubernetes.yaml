# One plan, shared by the pods of a Job. When all have ended: whitewater soak merge soaks/JOB --known soaks/known.toml
apiVersion: batch/v1
kind: Job
metadata:
  name: whitewater-soak
spec:
  completionMode: Indexed
  completions: 20
  parallelism: 20
  # After a node failure, a replacement pod resumes the shard.
  backoffLimitPerIndex: 5
  maxFailedIndexes: 20
  podFailurePolicy:
    rules:
      # An evicted pod misses --min-runs and exits with 3. Its replacement resumes the shard.
      - action: Ignore
        onPodConditions:
          - { type: DisruptionTarget, status: "True" }
      # Do not retry after a violation: the result would be the same.
      - action: FailIndex
        onExitCodes:
          containerName: soak
          operator: In
          values: [1, 2, 3]
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: soak
          image: my-raft-with-whitewater
          command: ["sh", "-c"]
          args:
            - >-
              touch /soaks/known.toml &&
              exec whitewater soak --runs 100000 --min-runs 4950 --system /my-raft.toml --mode lockstep
              --known /soaks/known.toml
              --seed "$(echo "$JOB" | cksum | cut -d ' ' -f 1)"
              --shard "$((JOB_COMPLETION_INDEX + 1))/20"
              --out "/soaks/$JOB/$JOB_COMPLETION_INDEX"
          env:
            # Each Job has its own seeds and directory.
            - name: JOB
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['batch.kubernetes.io/controller-uid']" }
          # For systems with `ports` and for unmodified binaries in lockstep; remove it for other systems.
          # It needs Kubernetes 1.30 and a namespace with the `privileged` Pod Security level.
          securityContext:
            runAsUser: 0
            capabilities:
              add: [SYS_ADMIN, NET_ADMIN, NET_RAW, SYS_PTRACE]
            seccompProfile: { type: Unconfined }
            appArmorProfile: { type: Unconfined }
          resources:
            requests: { cpu: "2", memory: 2Gi }
          volumeMounts:
            - { name: soaks, mountPath: /soaks }
            - { name: memory, mountPath: /dev/shm }
      volumes:
        - name: soaks
          persistentVolumeClaim: { claimName: soaks }
        # Nodes in lockstep keep their data there.
        - name: memory
          emptyDir: { medium: Memory, sizeLimit: 1Gi }
