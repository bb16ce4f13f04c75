# The adapters, and the kits that they share, are absent: they pin the releases under test, and an update would move their seeds.
version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /results/fuzz]
    schedule:
      interval: weekly
    groups:
      compatible:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
