name: starling-test
description: >
  Runs `starling-test explore` or `sweep`, and writes the result to the job's summary. The program
  has the version of this action. The manual is sim/docs/ci.md.
inputs:
  run:
    description: >
      The arguments of starling-test, such as `sweep --seeds 1..201` or `explore -- black app.py`.
      Quotes group words. No shell reads them, so `$NAME` and `*` stay as they are.
    required: true
  working-directory:
    description: The directory of starling.yml, or the one in which the command runs.
    default: .
  upload-bundles:
    description: >
      If `true`, up to five failures are packed and uploaded, with the program that replays them.
      All who can download the artifact can read the files and variables of those runs.
    default: "false"
  artifact-name:
    description: The name of that artifact. Each job of a matrix needs its own.
    default: starling-failures
outputs:
  exit-code:
    description: The exit code of starling-test. The step fails unless it is 0.
    value: ${{ steps.run.outputs.exit-code }}
  failures:
    description: The directory with the plans of the failures.
    value: ${{ steps.run.outputs.failures }}
runs:
  using: composite
  steps:
    - id: locate
      shell: bash
      run: '"$GITHUB_ACTION_PATH/program" locate'
    - id: cache
      uses: actions/cache/restore@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
      with:
        key: ${{ steps.locate.outputs.key }}
        path: ${{ steps.locate.outputs.directory }}
    - shell: bash
      env:
        ACTION_REPOSITORY: ${{ github.action_repository }}
        ACTION_REF: ${{ github.action_ref }}
      run: '"$GITHUB_ACTION_PATH/program" install'
    # It saves before the test, since a job that finds a bug fails.
    - if: steps.cache.outputs.cache-hit != 'true'
      uses: actions/cache/save@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
      with:
        key: ${{ steps.locate.outputs.key }}
        path: ${{ steps.locate.outputs.directory }}
    - id: run
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        STARLING_ACTION_RUN: ${{ inputs.run }}
        STARLING_ACTION_UPLOADS: ${{ inputs.upload-bundles }}
      run: '"$GITHUB_ACTION_PATH/run"'
    - if: ${{ !cancelled() && steps.run.outputs.bundles != '' }}
      uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: ${{ inputs.artifact-name }}
        path: ${{ steps.run.outputs.bundles }}
