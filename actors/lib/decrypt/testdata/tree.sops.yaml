a: ENC[AES256_GCM,data:UQ==,iv:byP4B2Y19H2KIkrM67dUa20Q88QgFxnj+tidd+i/+VQ=,tag:RCWKMQ32FpPkbR2Z3izH7g==,type:str]
sops:
    age:
        - enc: |
            -----BEGIN AGE ENCRYPTED FILE-----
            YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSB3dElQMVBtQm1BYU8wRnlq
            VG5aVjVVRDd4cFUvZW9UWHlLTUdFOXJyUVJrCjhmSml4S3ZnK2Y3di84bG5sOFU5
            UVRNcHpRZzdzWERyWVl2bks2K3BpN1UKLS0tIFUxNDZ1S0hTQ2dROG41cmIraktF
            NVFBck1DZDRkbVRFT1o0cHVhb2d3cDQKscnZ8XZrJP0CWoKuhmG+kN/Fn5dLb5lJ
            TbaqSiroEi8SgFbVRONBfxcB4vThOJNlAHbEEGvjWKeT5HS/at3WHA==
            -----END AGE ENCRYPTED FILE-----
          recipient: age1vssk8agplc0grt84w3uauuna7j2my9junxdtue2hnv79pdypjyvs4pusy5
    lastmodified: "2026-12-31T04:24:09Z"
    mac: ENC[AES256_GCM,data:RLUaL936ML/GagiAEjRAxjwimVZnLqBTNmjsY3yOPhpIL7PKMV/01OaCbbhNuGaEovbnxZlvpeFFsGcVoM8Rlocydh5/TfSZYgU0kJAAEdmA88A6/VPjPZnSHybcU3NpHdZzbOymxACStVq5zrIr+UkpBbmc0mX/wPa08vVndZY=,iv:44n2dshgRxnfQePRsulFROLQQ6yRbJVGYNwxIUUtj9Q=,tag:VDMikQ2Fhdfl+cHpjUG55Q==,type:str]
    unencrypted_suffix: _unencrypted
    version: 3.13.1
